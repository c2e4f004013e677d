package node

// onPeerClock records a peer's clock reading. It may be called before n.core is set, so that this node
// already knows a peer's clock when it receives that peer's raft vote.
func (n *Node) onPeerClock(from uint64, notice []byte) {
	news := n.cfg.clock.RecordPeer(from, notice)
	n.cfg.clock.LogChanges(n.cfg.Logger, news)
	if c := n.core.Load(); c != nil && news.Moved {
		c.ClockMoved()
	}
}
