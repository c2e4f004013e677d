package client

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Timing of the search for a ready node.
const (
	readyHedge   = 250 * time.Millisecond // of silence, before the next node is asked too
	readyTimeout = 2 * time.Second
)

// PreferReady directs the next calls to a node that passes its readiness check, and reports whether that changed the
// node. It asks the current node first, and keeps it if no node is ready within two seconds.
//
// A node that is cut off from its peers waits ten seconds for a leader before a call fails over. A short-lived program
// can avoid that wait by calling PreferReady first.
func (c *Client) PreferReady(ctx context.Context) (changed bool) {
	nodes := c.nodes.endpoints()
	if len(nodes) < 2 {
		return false
	}
	current := c.nodes.current()
	first := max(slices.Index(nodes, current), 0)
	ready := c.firstReady(ctx, slices.Concat(nodes[first:], nodes[:first]))
	return ready != nil && ready != current && c.nodes.at.CompareAndSwap(current, ready)
}

// firstReady returns the first node that responds as ready, or nil.
func (c *Client) firstReady(ctx context.Context, nodes []*endpoint) *endpoint {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	results := make(chan *endpoint, len(nodes)) // nil for a node that is not ready
	for pending := len(nodes); pending > 0; {
		if len(nodes) > 0 {
			at := nodes[0]
			nodes = nodes[1:]
			probes.Go(func() {
				resp, err := c.send(ctx, at, http.MethodGet, "/readyz", nil)
				if err != nil || c.read(at, resp, nil) != nil {
					results <- nil
					return
				}
				results <- at
			})
		}
		select {
		case at := <-results:
			if at != nil {
				return at
			}
			pending--
		case <-time.After(readyHedge):
		}
	}
	return nil
}
