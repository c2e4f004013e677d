package agents

import (
	"math"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// Most heartbeats barely differ from the previous one. Only significant changes are broadcast
// immediately; the rest wait up to a second for flushSeen. Broadcasting every heartbeat of 10,000
// agents would cost a fifth of a core.

// loadChangeThreshold is the change in load that triggers an immediate broadcast.
const loadChangeThreshold = 0.25

// lastHeartbeat is an agent's latest heartbeat.
type lastHeartbeat struct {
	load    float64
	current int
	as      string // cluster state that the heartbeat maps to
	says    string
	fresh   bool // received since the last flush
}

// recordHeartbeat records a heartbeat and reports whether the leader must be notified immediately.
func (r *tracker) recordHeartbeat(id string, b lastHeartbeat) (news bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old, known := r.mu.beats[id]
	if !known && len(r.mu.beats) >= lease.MaxAgents {
		return true
	}
	b.fresh = true
	r.mu.beats[id] = b
	if _, ok := r.mu.loads[id]; ok || len(r.mu.loads) < lease.MaxAgents {
		r.mu.loads[id] = b.load
	}
	r.mu.fresh[id] = r.now()
	return !known || old.as != b.as || old.says != b.says || math.Abs(old.load-b.load) >= loadChangeThreshold
}

// attachHeartbeat copies the agent's unreported heartbeat, if any, into the report s. Call with the lock held.
func (r *tracker) attachHeartbeat(s *livenessReport) {
	b, ok := r.mu.beats[s.Agent]
	if !ok || !b.fresh {
		return
	}
	b.fresh = false
	r.mu.beats[s.Agent] = b
	s.Load, s.Current, s.State, s.Says, s.Whole = &b.load, b.current, b.as, b.says, true
}

// heardLoads records agent loads received from a peer.
func (n *Agents) heardLoads(_ uint64, list []livenessReport) {
	for _, s := range list {
		if s.Load != nil {
			n.Tracker.recordLoad(s.Agent, *s.Load)
		}
	}
}

// tellLoads broadcasts the loads in seen.
func (n *Agents) tellLoads(seen []livenessReport) {
	var list []livenessReport
	for i := range seen {
		if s := &seen[i]; s.Load != nil {
			list = append(list, livenessReport{Agent: s.Agent, Load: s.Load})
		}
	}
	if len(list) > 0 {
		n.NotifyPeers(route.NotifyLoads, list)
	}
}
