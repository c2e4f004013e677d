package scenarios

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"
)

const (
	plainTimeout = 5 * time.Second // of one try
	accepted     = "accepted"      // the code of a response that is no error

	upgradeNotFinished = "upgrade_not_finished"
	formatWait         = 5 * time.Second // of a node, before it responds with that code
)

// plainRequest is a request that the SDK cannot send. It has no token unless its header has one.
type plainRequest struct {
	method, path, body string
	header             http.Header
	final              string // an error code that ends the tries although its status is 500 or above
	endless            bool   // the response is an open stream, which is read for pollInterval
}

// plainResponse has the body of a response, and its error code or else accepted.
type plainResponse struct {
	code, body string
	header     http.Header
}

// adminHeader returns the header of an administrator's request.
func (s *scenario) adminHeader() http.Header {
	header := http.Header{}
	if s.load.cfg.Secure {
		header.Set("Authorization", "Bearer "+s.admin.Proxy("").Token)
	}
	return header
}

// sendPlain sends a request to random nodes until one gives a final response.
func (s *scenario) sendPlain(r plainRequest) plainResponse {
	for {
		urls := s.admin.URLs()
		response, err := s.tryPlain(urls[rand.IntN(len(urls))], r)
		if err == nil {
			return response
		}
		s.awaited.Store(fmt.Sprintf("a response to %s %.40s: %v", r.method, r.path, err))
		s.sleep(pollInterval / 4)
	}
}

// tryPlain returns an error for a failure that a fault explains.
func (s *scenario) tryPlain(node string, r plainRequest) (plainResponse, error) {
	timeout := plainTimeout
	if r.final == upgradeNotFinished {
		timeout += formatWait
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	request := must(http.NewRequestWithContext(ctx, r.method, node+r.path, strings.NewReader(r.body)))
	request.Header.Set("Content-Type", "application/json")
	for name := range r.header {
		request.Header.Set(name, r.header.Get(name))
	}
	response, err := s.admin.Proxy("").HTTPClient.Do(request) // it has the client's network, and adds no token
	if err != nil {
		return plainResponse{}, err
	}
	defer response.Body.Close()
	if r.endless && response.StatusCode == http.StatusOK {
		defer time.AfterFunc(pollInterval, cancel).Stop()
		start, _ := io.ReadAll(response.Body) // the cancellation ends it
		return plainResponse{accepted, string(start), response.Header}, nil
	}
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode < http.StatusBadRequest {
		return plainResponse{accepted, string(body), response.Header}, err
	}
	isFinal := r.final != "" && strings.Contains(string(body), r.final)
	if response.StatusCode >= http.StatusInternalServerError && !isFinal {
		return plainResponse{}, fmt.Errorf("%s: %s", response.Status, body)
	}
	var refusal struct{ Code string }
	check(json.Unmarshal(body, &refusal))
	return plainResponse{refusal.Code, string(body), response.Header}, nil
}
