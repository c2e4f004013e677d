package durable

// The Go MCP client ends its session if it cannot reopen its listening stream within five tries. The proxy therefore tells
// it not to try after the loss of a node, unless a request has reconnectHeader. This transport sends that header, and
// hides the failed tries.

import (
	"net/http"
	"strings"
	"time"
)

const (
	reconnectHeader = "X-Quorate-Reconnect"
	listenIDPrefix  = "quorate-listen~" // of the event IDs that the proxy adds to a listening stream
	reopenPause     = 2 * time.Second
)

func reopensStream(req *http.Request) bool {
	return req.Method == http.MethodGet && strings.HasPrefix(req.Header.Get("Last-Event-Id"), listenIDPrefix)
}

// reopenStream repeats a request until a node accepts it, or the MCP client is closed.
func (t *proxyTransport) reopenStream(req *http.Request) (*http.Response, error) {
	for {
		if resp, err := t.sendAsCaller(req); err == nil {
			if resp.StatusCode == http.StatusOK {
				return resp, nil
			}
			_ = resp.Body.Close() // it is not read
		}
		select {
		case <-req.Context().Done():
			return nil, req.Context().Err()
		case <-time.After(reopenPause):
		}
	}
}
