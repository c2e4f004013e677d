package directory

import (
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// A node reports an agent to the control leader as soon as it opens a session, and on the next FlushSeen
// after any other contact. It also keeps reporting agents that have a session but send nothing. If there are many
// of those, they take turns, and each is reported at least three times per heartbeat interval. With the
// WAN profile, all are reported together, once per interval. The end of a session is always reported at once.

// LivenessTick returns the interval at which to call FlushSeen.
func (n *Directory) LivenessTick() time.Duration { return min(n.Cfg.AgentInterval/3, time.Second) }

// ReportConnected tells the control leader that an agent has opened a session.
func (n *Directory) ReportConnected(agent string) {
	n.Tracker.ForgetReports(agent)
	n.Tracker.Seen(agent)
	route.Wake(n.Tracker.urgent)
}

// connectLoop sends the reports of ReportConnected. It has one request in flight, so agents that connect at
// the same time share a request.
func (n *Directory) connectLoop() {
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-n.Tracker.urgent:
			n.sendLiveness(n.freshReports())
		}
	}
}

// Sessions is the set of agents that are connected to this node.
type Sessions interface {
	// Due returns the agents to report on this tick. It returns each at least once in maxTurns calls, and
	// no more often if sparing is true.
	Due(maxTurns int, sparing bool) []string
	Connected(agent string) bool
	// Describe returns an agent's session, if it has one.
	Describe(agent string) (info SessionInfo, connected bool)
	SendsKeepalives(agent string) bool
}

// FlushSeen sends the periodic liveness reports. holders lists the local agents that hold a valid lease. Only
// one goroutine may call it.
func (n *Directory) FlushSeen(holders []string) {
	r := n.Tracker
	turns := max(int(n.Cfg.AgentInterval/3/n.LivenessTick()), 1)
	sparing := n.Cfg.Timing.Distant()
	if sparing {
		turns *= 3
	}
	if leader, _ := n.Leaders.Of(spec.ControlShard); r.missed.Swap(false) || leader != r.reportedTo {
		turns, r.reportedTo = 1, leader
	}
	seen, open := n.splitByKeepalives(n.sessions.Due(turns, sparing))
	r.seenAll(seen)
	list := append(n.freshReports(), open...)
	list = append(list, n.silentHolders(list, holders)...)
	if len(list) > 0 {
		n.Background(func() { n.sendLiveness(list) })
	}
}

// freshReports returns reports for the agents seen since the last call, and broadcasts their loads.
func (n *Directory) freshReports() []livenessReport {
	list := n.Tracker.takeFresh(n.ID.NodeID)
	n.tellLoads(list)
	return list
}

// sendLiveness sends reports to the control leader. After a failure, the next tick reports every session.
func (n *Directory) sendLiveness(list []livenessReport) {
	if len(list) == 0 {
		return
	}
	if _, err := route.OnLeader(n.Ctx, n.Router, spec.ControlShard, route.MethodLiveness, list, n.seenHere); err != nil && !n.Closing() {
		n.Tracker.missed.Store(true)
		n.Cfg.Logger.Debug("failed to send agent liveness reports", "layer", "L3", "error", err)
	}
}

// ControlLed resets liveness tracking when this node becomes the control leader.
func (n *Directory) ControlLed() {
	var ids []string
	n.Control.View(func(c *control.Control) {
		for _, a := range c.Agents() {
			ids = append(ids, a.ID)
		}
	})
	n.Tracker.restart(ids)
}
