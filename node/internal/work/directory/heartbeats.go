package directory

import (
	"context"
	"math"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Most heartbeats barely differ from the previous one. Only significant changes are broadcast
// immediately; the rest wait up to a second for FlushSeen. Broadcasting every heartbeat of 10,000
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
func (r *Tracker) recordHeartbeat(id string, b lastHeartbeat) (news bool) {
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
func (r *Tracker) attachHeartbeat(s *livenessReport) {
	b, ok := r.mu.beats[s.Agent]
	if !ok || !b.fresh {
		return
	}
	b.fresh = false
	r.mu.beats[s.Agent] = b
	s.Load, s.Current, s.State, s.Says, s.Whole = &b.load, b.current, b.as, b.says, true
}

// heardLoads records agent loads, drains and abandoned handlers received from a peer.
func (n *Directory) heardLoads(_ uint64, list []livenessReport) {
	for _, s := range list {
		if s.Load != nil {
			n.Tracker.recordLoad(s.Agent, *s.Load)
		}
		if s.Draining != nil {
			n.Tracker.drains.put(s.Agent, *s.Draining, n.NowMillis())
		}
		if s.Abandoned != nil {
			n.Tracker.abandoned.put(*s.Abandoned, n.NowMillis())
		}
	}
}

// tellLoads broadcasts the loads in seen.
func (n *Directory) tellLoads(seen []livenessReport) {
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

// reportedStates maps an agent's self-reported state to its cluster state and display label.
var reportedStates = map[string]struct{ as, word string }{
	"":                {},
	api.AgentHealthy:  {api.AgentHealthy, ""},
	api.AgentDegraded: {api.AgentHealthy, api.AgentDegraded},
	api.AgentBusy:     {api.AgentHealthy, api.AgentBusy},
	api.AgentStuck:    {api.AgentDraining, api.AgentStuck},
	api.AgentOffline:  {api.AgentDraining, api.AgentOffline},
	api.AgentDraining: {api.AgentDraining, api.AgentDraining},
}

// Heartbeat records an agent's reported state and load.
func (n *Directory) Heartbeat(ctx context.Context, id string, h api.Heartbeat) (api.HeartbeatAck, error) {
	if !(h.Load >= 0 && h.Load <= 1) || h.CurrentTasks < 0 {
		return api.HeartbeatAck{}, problem.BadHeartbeat.Errorf("load (%g) must be between 0 and 1, and current_tasks (%d) must not be negative", h.Load, h.CurrentTasks)
	}
	state := h.State
	if state == "" {
		state = h.Status
	}
	says, ok := reportedStates[state]
	if !ok {
		return api.HeartbeatAck{}, problem.InvalidReportedState(state)
	}
	a, err := n.AwaitLocal(ctx, id)
	if err != nil {
		return api.HeartbeatAck{}, err
	}
	away := a.State == control.AgentUnresponsive || a.State == control.AgentOffline // true if the agent has come back
	if n.Tracker.recordHeartbeat(id, lastHeartbeat{load: h.Load, current: h.CurrentTasks, as: says.as, says: says.word}) || away {
		n.NotifyPeers(route.NotifyLoads, []livenessReport{{Agent: id, Load: &h.Load}})
		_, err := route.OnLeader(ctx, n.Router, spec.ControlShard, route.MethodLiveness, []livenessReport{{Agent: id, Load: &h.Load, Current: h.CurrentTasks, State: says.as, Says: says.word, Node: n.ID.NodeID, At: n.NowMillis()}}, n.seenHere)
		if err != nil {
			return api.HeartbeatAck{}, err
		}
	}
	if state == "" {
		state = api.AgentHealthy
	}
	return api.HeartbeatAck{AgentID: id, State: state, IntervalSeconds: n.Cfg.AgentInterval.Seconds()}, nil
}
