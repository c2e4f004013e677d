package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
)

// departurePoll is how often a drained node checks that it is still being removed.
const departurePoll = 200 * time.Millisecond

var errRemovalCancelled = errors.New("the node's removal was cancelled after it had closed its API; it serves again when it restarts")

// departure drains the clients of a node that is being removed, in the order of [Node.Close]. The node's peers
// still accept it, so every lease reaches its agent or is returned.
type departure struct {
	node    *Node
	core    *core
	started sync.Once
	drained atomic.Bool
}

// start begins the drain if necessary, and reports whether it has finished.
func (d *departure) start() (drained bool) {
	d.started.Do(func() { d.core.Background(d.run) })
	return d.drained.Load()
}

func (d *departure) run() {
	select {
	case <-d.node.serving:
	case <-d.core.Ctx.Done():
		return
	}
	d.drain()
	for route.Sleep(d.core.Ctx, departurePoll) {
		if !d.core.members.IsLeaving(d.core.ID.RaftID) { // a drain cannot be undone
			d.node.fail(errRemovalCancelled)
			return
		}
		d.core.members.TransferLeaderships(d.core.Ctx) // it can still win an election, and a leader is never removed
	}
}

func (d *departure) drain() {
	defer d.drained.Store(true)
	n, c := d.node, d.core
	n.cfg.Logger.Info("this node is being removed; draining its clients", "layer", "L5")
	n.leaveBalancer()
	if err := n.embedded.close(); err != nil {
		n.cfg.Logger.Warn("cannot drain the embedded agents", "layer", "L1", "error", err)
	}
	n.callsDrained.Do(n.drainCalls)
	ctx, cancel := c.WithPeerTimeout(c.Ctx, closeTimeout)
	defer cancel()
	c.startDraining()
	c.proxy.Flush(ctx)
	if err := n.server.Shutdown(ctx); errors.Is(err, context.DeadlineExceeded) {
		n.server.Close() // event streams do not end by themselves
	}
	for c.agents.Sessions.Count() > 0 && c.Pause(ctx, nil) { // the server does not track framed connections
	}
}
