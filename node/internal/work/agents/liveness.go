package agents

import (
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// A node reports an agent to the control leader as soon as it opens a session, and on the next tick of agentLoop
// after any other contact. It also keeps reporting agents that have a session but send nothing. If there are many
// of those, they take turns, and each is reported at least three times per heartbeat interval.

// sessionsPerTick is the number of silent sessions above which they take turns.
const sessionsPerTick = 256

// livenessTick returns the interval of agentLoop.
func (n *Agents) livenessTick() time.Duration { return min(n.Cfg.AgentInterval/3, time.Second) }

// reportConnected tells the control leader that an agent has opened a session.
func (n *Agents) reportConnected(agent string) {
	n.Tracker.seen(agent)
	route.Wake(n.Tracker.urgent)
}

// connectLoop sends the reports of reportConnected. It has one request in flight, so agents that connect at
// the same time share a request.
func (n *Agents) connectLoop() {
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-n.Tracker.urgent:
			n.sendLiveness(n.freshReports())
		}
	}
}

// flushSeen sends the periodic liveness reports. Only agentLoop calls it.
func (n *Agents) flushSeen() {
	r := n.Tracker
	turns := max(int(n.Cfg.AgentInterval/3/n.livenessTick()), 1)
	if leader, _ := n.Leaders.Of(spec.ControlShard); r.missed.Swap(false) || leader != r.reportedTo {
		turns, r.reportedTo = 1, leader
	}
	r.seenAll(n.Sessions.due(turns))
	list := n.freshReports()
	list = append(list, n.silentHolders(list)...)
	if len(list) > 0 {
		n.Background(func() { n.sendLiveness(list) })
	}
}

// freshReports returns reports for the agents seen since the last call, and broadcasts their loads.
func (n *Agents) freshReports() []livenessReport {
	list := n.Tracker.takeFresh(n.ID.NodeID)
	n.tellLoads(list)
	return list
}

// sendLiveness sends reports to the control leader. After a failure, the next tick reports every session.
func (n *Agents) sendLiveness(list []livenessReport) {
	if len(list) == 0 {
		return
	}
	if _, err := route.OnLeader(n.Ctx, n.Router, spec.ControlShard, route.MethodLiveness, list, n.seenHere); err != nil && !n.Closing() {
		n.Tracker.missed.Store(true)
		n.Cfg.Logger.Debug("failed to send agent liveness reports", "layer", "L3", "error", err)
	}
}

// due returns the connected agents to report on this tick. Every agent is returned at least once in maxTurns calls.
func (s *sessions) due(maxTurns int) (ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.ticks++
	turns := uint64(min(len(s.mu.of)/sessionsPerTick+1, maxTurns))
	for id, x := range s.mu.of {
		if x.everyTick || (s.mu.ticks+x.serial)%turns == 0 || s.mu.ticks-x.reported >= turns {
			ids, x.reported = append(ids, id), s.mu.ticks
		}
	}
	return ids
}

// checkHeartbeatInterval has an agent's session reported on every tick if its manifest has its own heartbeat
// interval, which may be shorter than a turn. It does so too if the local replica does not have the agent yet.
func (n *Agents) checkHeartbeatInterval(agent string) {
	x := n.Sessions.of(agent)
	if x == nil {
		return
	}
	a, ok := n.registered(agent)
	own := !ok || promisedMillis(a.Manifest) > 0
	n.Sessions.mu.Lock()
	defer n.Sessions.mu.Unlock()
	x.everyTick = x.everyTick || own
}
