package steps

import (
	"bytes"
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// fromOtherCode reports whether the step that began with the change first was saved by other code than a request's.
func (r *readResponse) fromOtherCode(first uint32, requestCode string) bool {
	return uint64(first) <= r.CodeSince || requestCode != "" && requestCode != r.Code
}

// recognizeCalls gives the children of c that repeat a saved call the digest of that call.
func (s *Service) recognizeCalls(ctx context.Context, c *task.SaveSteps, asked *api.StepsRequest, have *readResponse) error {
	if !s.protocol3() {
		return nil
	}
	rows := map[string]*childRow{}
	for i := range have.Children {
		rows[have.Children[i].Name] = &have.Children[i]
	}
	for i := range c.Steps {
		n, row := &c.Steps[i], rows[c.Steps[i].Name]
		if n.Kind != task.StepChild || row == nil || row.ID.IsZero() || bytes.Equal(row.Request, n.Request[:]) {
			continue
		}
		saved, err := s.tasks.Task(spec.WithTombstones(ctx), row.ID.String(), 0)
		if isGone(err) {
			continue
		}
		if err != nil {
			return err
		}
		kept := have.keepsEffect(row, &saved, asked.Steps[i].Task)
		if kept || sameCall(row, &saved, asked.Steps[i].Task, have.fromOtherCode(row.First, asked.Code), have.Round > 0) {
			n.Request = [32]byte(row.Request)
			n.Fingerprint = "" // the saved one stays, so that the run can still prove a swap
			if !row.Rewound {
				c.Notes.Mismatched = append(c.Notes.Mismatched, n.Name)
			}
		}
	}
	return nil
}

// keepsEffect applies the last of the rules above.
func (r *readResponse) keepsEffect(row *childRow, saved *api.Task, asked *api.TaskSpec) bool {
	earlier := r.Key != "" && r.Retried && uint64(row.First) <= r.CodeSince
	stands := row.Effect && !stopped(saved)
	same := saved.Action == asked.Action && saved.Target == asked.Target && !itemSuffix.MatchString(row.Name)
	return earlier && stands && same
}

// sameCall applies the other rules above. After a rollback, the keys that derive from the workflow's key have changed.
func sameCall(row *childRow, saved *api.Task, asked *api.TaskSpec, otherCode, rolledBack bool) bool {
	if saved.Action != asked.Action || saved.Target != asked.Target || row.Rewound && stopped(saved) {
		return false
	}
	key := givenKey(saved)
	switch {
	case key != "" && asked.IdempotencyKey != "":
		return key == asked.IdempotencyKey || withoutRounds(key) == asked.IdempotencyKey ||
			rolledBack && withoutRounds(key) == withoutRounds(asked.IdempotencyKey)
	case otherCode && !itemSuffix.MatchString(row.Name) && (!row.Effect || stopped(saved)):
		return true
	}
	return key == asked.IdempotencyKey && !saved.Evicted && sameMembers(saved.Input, asked.Input)
}

// givenKey returns the idempotency key that a child's caller has chosen, or "".
func givenKey(t *api.Task) string {
	if t.IdempotencyKey == t.TaskID || strings.HasPrefix(t.IdempotencyKey, tasks.DefaultKeyPrefix) {
		return ""
	}
	return t.IdempotencyKey
}

var roundSuffix = regexp.MustCompile(`~[0-9]+`)

// withoutRounds removes from a key what the retries of rollbacks have added.
func withoutRounds(key string) string { return roundSuffix.ReplaceAllString(key, "") }

// sameMembers reports whether two JSON values are equal, except that one of them has additional members.
func sameMembers(a, b []byte) bool {
	x, y := decodeExactly(a), decodeExactly(b)
	return extends(x, y) || extends(y, x)
}

func decodeExactly(b []byte) (v any) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	_ = d.Decode(&v) // the input was validated, or is absent
	return v
}

// extends reports whether more has every member of less, at any depth.
func extends(more, less any) bool {
	switch less := less.(type) {
	case map[string]any:
		members, ok := more.(map[string]any)
		for name, value := range less {
			other, found := members[name]
			ok = ok && found && extends(other, value)
		}
		return ok
	case []any:
		items, ok := more.([]any)
		return ok && slices.EqualFunc(items, less, extends)
	case json.Number:
		number, ok := more.(json.Number)
		return ok && text.Same([]byte(number), []byte(less))
	}
	return more == less
}
