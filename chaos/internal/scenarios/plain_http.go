package scenarios

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	plainTimeout = 5 * time.Second // of one try
	accepted     = "accepted"      // the code of a response that is no error
)

// plainRequest is a request that the SDK cannot send. It has no token unless its header has one.
type plainRequest struct {
	method, path, body string
	header             http.Header
}

// plainResponse has the body of a response, and its error code or else accepted.
type plainResponse struct{ code, body string }

// sendPlain sends a request to random nodes until one gives a final response. Only the script's goroutine may call it.
func (s *scenario) sendPlain(r plainRequest) plainResponse {
	for {
		urls := s.admin.URLs()
		response, err := s.tryPlain(urls[s.rng.IntN(len(urls))], r)
		if err == nil {
			return response
		}
		s.awaited.Store(fmt.Sprintf("a response to %s %.40s: %v", r.method, r.path, err))
		s.sleep(pollInterval / 4)
	}
}

// tryPlain returns an error for a failure that a fault explains.
func (s *scenario) tryPlain(node string, r plainRequest) (plainResponse, error) {
	ctx, cancel := context.WithTimeout(s.ctx, plainTimeout)
	defer cancel()
	request := must(http.NewRequestWithContext(ctx, r.method, node+r.path, strings.NewReader(r.body)))
	for name := range r.header {
		request.Header.Set(name, r.header.Get(name))
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := s.admin.Proxy("").HTTPClient.Do(request) // it has the client's network, and adds no token
	if err != nil {
		return plainResponse{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode < http.StatusBadRequest {
		return plainResponse{accepted, string(body)}, err
	}
	if response.StatusCode >= http.StatusInternalServerError {
		return plainResponse{}, fmt.Errorf("%s: %s", response.Status, body)
	}
	var refusal struct{ Code string }
	check(json.Unmarshal(body, &refusal))
	return plainResponse{refusal.Code, string(body)}, nil
}
