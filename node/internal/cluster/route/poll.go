package route

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/node/internal/contain"
)

const pollTimeout = time.Second

// Poll calls a method on several nodes at once, or local for this node. It returns the responses by node, and omits
// the nodes that fail, are disconnected or do not respond in time.
func Poll[R any](n *Router, nodes []uint64, m Method, local func(context.Context, struct{}) (R, error)) map[uint64]R {
	ctx, cancel := n.WithPeerTimeout(n.Ctx, pollTimeout)
	defer cancel()
	return PollWith(ctx, n, nodes, m, struct{}{}, local)
}

// PollWith is Poll with a request. It waits until ctx ends.
func PollWith[Q, R any](ctx context.Context, n *Router, nodes []uint64, m Method, q Q, local func(context.Context, Q) (R, error)) map[uint64]R {
	var calls contain.Group
	var mu sync.Mutex // guards responses
	responses := map[uint64]R{}
	for _, id := range nodes {
		call := func(ctx context.Context, q Q) (R, error) { return CallPeer[Q, R](ctx, n, id, m, q) }
		if id == n.ID.RaftID {
			call = local
		} else if !n.Peers.Up(id) {
			continue
		}
		calls.Go(func() {
			if r, err := call(ctx, q); err == nil {
				mu.Lock()
				defer mu.Unlock()
				responses[id] = r
			}
		})
	}
	calls.Wait()
	return responses
}
