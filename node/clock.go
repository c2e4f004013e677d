package node

// onPeerClock records a peer's clock reading. It works before the core exists, so that a node knows
// a peer's clock by the time it receives that peer's vote.
func (n *Node) onPeerClock(from uint64, notice []byte) {
	news := n.cfg.clock.RecordPeer(from, notice)
	n.cfg.clock.LogChanges(n.cfg.Logger, news)
	if c := n.core.Load(); c != nil && news.Moved {
		c.ClockMoved()
	}
}
