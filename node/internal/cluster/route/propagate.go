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
	ctx, cancel := context.WithTimeout(ctx, n.PeerTimeout(propagateTimeout))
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

// OutlastStaleReplicas waits, if a peer is disconnected, until that peer can no longer pass [Router.FreshControl]
// without the writes that are acknowledged now. Call it after Propagate, which skips such peers.
func (n *Router) OutlastStaleReplicas(ctx context.Context) {
	for _, x := range n.Others() {
		if !n.Peers.Up(x.RaftID) {
			Sleep(ctx, controlLease)
			return
		}
	}
}

func (n *Router) catchUpHere(ctx context.Context, _ struct{}) (struct{}, error) {
	return struct{}{}, n.AwaitControl(ctx)
}

// controlLease is how long a node trusts its control replica after catching up. It is shorter than
// propagateTimeout, so a node that Propagate gave up on no longer trusts its replica. It is the same for
// all network settings, which may differ between the two nodes.
const controlLease = propagateTimeout / 2

// FreshControl is like [Router.AwaitControl], but returns at once if the node caught up within controlLease. Call it
// before granting a permission that no shard leader checks again.
func (n *Router) FreshControl(ctx context.Context) error {
	if at := n.caughtUp.Load(); at != nil && time.Since(*at) < controlLease {
		return nil
	}
	began := time.Now()
	err := n.AwaitControl(ctx)
	if err == nil {
		n.caughtUp.Store(&began)
	}
	return err
}
