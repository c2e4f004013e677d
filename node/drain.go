package node

import (
	"cmp"

	"github.com/quorate/quorate/node/internal/egress/proxy"
)

// drainCalls lets the proxied calls in progress finish. Meanwhile the node works as usual, so that their agents
// keep their leases, except that it is not ready and rejects new calls.
func (n *Node) drainCalls() {
	limit := max(cmp.Or(n.cfg.CallDrain, proxy.DrainWithin), 0)
	if n.failed.Load() {
		limit = 0
	}
	aborted := n.calls.Wait(limit, func(calls int) {
		n.cfg.Logger.Info("waiting for proxied calls to finish", "layer", "L2", "calls", calls, "limit", limit.String())
	})
	if aborted > 0 {
		n.cfg.Logger.Warn("aborted proxied calls that did not finish in time; see --call-drain", "layer", "L2", "calls", aborted)
	}
}
