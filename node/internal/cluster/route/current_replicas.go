package route

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// Replicas lets the reads of one batch share a read barrier for each shard. They see every write that was acknowledged
// before the first of them. It belongs to one goroutine.
type Replicas struct {
	router  *Router
	current map[uint32]bool
}

// CurrentReplicas starts a batch of reads.
func CurrentReplicas(n *Router) *Replicas { return &Replicas{n, map[uint32]bool{}} }

// Context returns the context for a [Read] of one shard. It selects the local replica once that has caught up, and
// otherwise the leader. A follower's replica lacks the leases that are not in the log.
func (r *Replicas) Context(ctx context.Context, shard uint32) context.Context {
	if _, asked := r.current[shard]; !asked {
		bounded, cancel := r.router.WithCallTimeout(ctx)
		defer cancel()
		r.current[shard] = r.router.TaskShard(shard) != nil && r.router.WaitCaughtUp(bounded, shard) == nil
	}
	if r.current[shard] {
		return api.WithStale(ctx)
	}
	return ctx
}
