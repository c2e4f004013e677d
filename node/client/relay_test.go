package client

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
)

// Reads fail over when a node is lost. Writes do not, because they may have been applied.
func TestRelayOfALostNode(t *testing.T) {
	lost, _ := node(t, func(int, http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	well, n := node(t, func(_ int, w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "here") })
	relay := NewRelay(func() []string { return []string{lost, well} }, nil)
	defer relay.next.CloseIdleConnections()
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://q/v1/tasks", strings.NewReader(""))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := relay.RoundTrip(r)
		if err == nil {
			resp.Body.Close()
		}
		if (err == nil) != (method == http.MethodGet) || errors.Is(err, ErrNoNode) {
			t.Errorf("%s: %v", method, err)
		}
	}
	if n.Load() != 1 {
		t.Errorf("the other node was asked %d times", n.Load())
	}
}
