package node

import "github.com/quorate/quorate/node/internal/contain"

// loop runs fn in the background and restarts it after a panic.
func (n *Node) loop(fn func()) {
	n.wg.Go(func() { contain.Loop(n.ctx, n.cfg.Logger, "background loop", fn) })
}

// starting runs fn, which opens the replicas, in the background. A panic in fn stops the node, because
// opening a replica applies its raft log and may have left the state partly updated.
func (n *Node) starting(fn func()) {
	n.wg.Go(func() {
		if err := contain.Run(n.cfg.Logger, "startup", fn); err != nil {
			n.fail(err)
		}
	})
}

func (n *Node) gossipPanicked(p any) { _ = contain.Report(n.cfg.Logger, "gossip", p) }
