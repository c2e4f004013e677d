package route

import (
	"context"
	"sync"
	"time"
)

// propagateTimeout limits how long Propagate waits for a slow node.
const propagateTimeout = 2 * time.Second

// Propagate waits until this node and every reachable peer have applied all acknowledged writes to
// the control shard. Call it after storing a restriction that nodes read from their local replicas.
// A node that does not respond in time applies the restriction when its replica catches up.
func (n *Router) Propagate(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, propagateTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, x := range n.Others() {
		if n.Peers.Up(x.RaftID) {
			wg.Go(func() { _, _ = CallPeer[struct{}, struct{}](ctx, n, x.RaftID, MethodCatchUp, struct{}{}) })
		}
	}
	_ = n.AwaitControl(ctx)
	wg.Wait()
}

func (n *Router) catchUpHere(ctx context.Context, _ struct{}) (struct{}, error) {
	return struct{}{}, n.AwaitControl(ctx)
}
