package client

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// relayProbeInterval is how long a node may be silent before a relay probes it, and how long the
// probe may take.
const relayProbeInterval = 5 * time.Second

// relayHealth records when each node last failed and last responded.
type relayHealth struct {
	mu    sync.Mutex
	nodes map[string]nodeHealth // by URL
}

type nodeHealth struct{ failed, responded time.Time }

// record notes the outcome of a request to a node. resp is nil if there was no response.
func (h *relayHealth) record(url string, resp *http.Response) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.nodes == nil {
		h.nodes = map[string]nodeHealth{}
	}
	n := h.nodes[url]
	if resp != nil {
		n.responded = time.Now()
	}
	if resp == nil || resp.StatusCode == http.StatusServiceUnavailable {
		n.failed = time.Now()
	}
	h.nodes[url] = n
}

// order returns urls with the nodes that failed most recently last, and forgets all other nodes.
func (h *relayHealth) order(urls []string) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.nodes, func(url string, _ nodeHealth) bool { return !slices.Contains(urls, url) })
	expired := time.Now().Add(-maxNodeBackoff)
	failed := func(url string) (at time.Time) {
		if h.nodes[url].failed.After(expired) {
			at = h.nodes[url].failed
		}
		return at
	}
	return slices.SortedStableFunc(slices.Values(urls), func(a, b string) int { return failed(a).Compare(failed(b)) })
}

func (h *relayHealth) silent(url string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Since(h.nodes[url].responded) >= relayProbeInterval
}

// closeIfFrozen closes conn if its node stops responding before stop is called. HTTP/1 has no
// pings, and a timeout cannot tell a frozen node from a long poll, so it probes the node.
func (m *Relay) closeIfFrozen(ctx context.Context, url string, conn *atomic.Pointer[net.Conn]) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for tick := time.Tick(relayProbeInterval); ; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
			if c := conn.Load(); c != nil && m.health.silent(url) && !m.probe(ctx, url) && ctx.Err() == nil {
				_ = (*c).Close()
				return
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

// probe returns false if a request to the node times out.
func (m *Relay) probe(ctx context.Context, url string) bool {
	ctx, cancel := context.WithTimeout(ctx, relayProbeInterval)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodHead, url+"/healthz", nil)
	if err != nil {
		return false
	}
	resp, err := m.next.RoundTrip(r)
	if err != nil {
		var timeout net.Error
		return !errors.As(err, &timeout) || !timeout.Timeout() // a stopping node refuses connections, but still finishes its requests
	}
	m.health.record(url, resp)
	_ = resp.Body.Close()
	return true
}
