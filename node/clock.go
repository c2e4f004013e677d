package node

// clockHeard records a peer's clock reading. It works before the core exists, so that a node knows
// a peer's clock by the time it receives that peer's vote.
func (n *Node) clockHeard(from uint64, notice []byte) {
	news := n.cfg.clock.Heard(from, notice)
	n.cfg.clock.Tell(n.cfg.Logger, news)
	if c := n.core.Load(); c != nil && news.Moved {
		c.ClockMoved()
	}
}
