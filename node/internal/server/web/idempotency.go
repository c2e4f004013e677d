package web

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
)

// idempotencyHeader carries a request's idempotency key, as in
// draft-ietf-httpapi-idempotency-key-header. The value is a quoted string or, as most clients send
// it, a bare key.
const idempotencyHeader = "Idempotency-Key"

// headerKey returns the key in the request's Idempotency-Key header, or "" if there is none.
func headerKey(r *http.Request) (string, error) {
	values := r.Header.Values(idempotencyHeader)
	switch {
	case len(values) == 0:
		return "", nil
	case len(values) > 1:
		return "", problem.BadIdempotencyKey.Errorf("the %s header appears %d times", idempotencyHeader, len(values)).WithHint("send it only once")
	}
	key := strings.TrimSpace(text.Header(values[0], 2*len(values[0])))
	if rest, quoted := strings.CutPrefix(key, `"`); quoted {
		end := 0
		for end < len(rest) && rest[end] != '"' {
			if rest[end] == '\\' {
				end++
			}
			end++
		}
		if end >= len(rest) || rest[end+1:] != "" && rest[end+1] != ';' { // any parameters after ; are ignored
			return "", problem.BadIdempotencyKey.Errorf("the %s header is not a valid string: %s", idempotencyHeader, text.Excerpt([]byte(key)))
		}
		key = strings.NewReplacer(`\\`, `\`, `\"`, `"`).Replace(rest[:end])
	}
	if key == "" {
		return "", problem.BadIdempotencyKey.Errorf("the %s header is empty", idempotencyHeader)
	}
	return key, nil
}

// applyHeaderKey sets a single task's idempotency key from the header. It rejects a body with a different
// key.
func applyHeaderKey(r *http.Request, s *api.TaskSpec) error {
	key, err := headerKey(r)
	switch {
	case err != nil || key == "" || key == s.IdempotencyKey:
		return err
	case s.IdempotencyKey != "":
		return problem.IdempotencyKeyConflict.Errorf("the %s header is %s, but the key in the body is %s", idempotencyHeader, text.Excerpt([]byte(key)), text.Excerpt([]byte(s.IdempotencyKey)))
	}
	s.IdempotencyKey = key
	return nil
}

// applyBatchKey sets the idempotency key of the i-th task in a batch (from 0) to "<key>/<i>", unless the task
// has its own key. This makes resending the batch idempotent.
func applyBatchKey(key string, i int, s *api.TaskSpec) {
	if key != "" && s.IdempotencyKey == "" {
		s.IdempotencyKey = fmt.Sprintf("%s/%d", key, i)
	}
}
