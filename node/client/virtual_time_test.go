package client

import (
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/node/internal/nodetest/memnet"
)

// virtualHost has the servers and clients of a test in virtual time.
type virtualHost struct {
	t    *testing.T
	host *memnet.Host
}

// inVirtualTime runs a test that has a short Patience. That also limits each attempt, so in real time the result would
// depend on the machine's load.
func inVirtualTime(t *testing.T, test func(*testing.T, virtualHost)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		test(t, virtualHost{t, memnet.New().NewHost()})
	})
}

// node is like the function node, but listens in memory.
func (h virtualHost) node(respond func(n int, w http.ResponseWriter, r *http.Request)) (string, *atomic.Int32) {
	h.t.Helper()
	listener, err := h.host.Listen("tcp", ":0")
	if err != nil {
		h.t.Fatal(err)
	}
	var requests atomic.Int32
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		respond(int(requests.Add(1))-1, w, r)
	})}
	go server.Serve(listener) // the bubble waits for it
	h.t.Cleanup(func() { server.Close() })
	return "http://" + listener.Addr().String(), &requests
}

// dial is like the function dial, but connects in memory.
func (h virtualHost) dial(patience time.Duration, urls ...string) *Client {
	h.t.Helper()
	c, err := New(Config{URLs: urls, Actor: "tester", Token: "secret", Patience: patience, Dial: h.host.Dial})
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(c.Close)
	return c
}
