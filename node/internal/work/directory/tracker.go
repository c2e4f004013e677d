package directory

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/spec"
)

// Tracker tracks agent liveness and load in memory. Every node collects the agents that
// it has seen and reports them to the control leader. The leader's view determines the replicated
// agent states.
type Tracker struct {
	now     func() int64
	ahead   func() int64 // returns how far ledger time is ahead; used for displayed times
	tallies *trust.Tallies

	abandoned abandonedReports
	drains    drainReports

	urgent     chan struct{} // capacity 1; an agent has connected
	missed     atomic.Bool   // a report did not reach the leader
	reportedTo uint64        // the control leader at the last tick; owned by FlushSeen

	mu struct {
		sync.Mutex
		fresh map[string]int64         // last contact, for agents seen since the last flush
		view  map[string]*agentView    // the control leader's view of each agent
		beats map[string]lastHeartbeat // latest heartbeats received by this node
		loads map[string]float64       // loads reported to this node or a peer
		moves map[string]announcement  // the latest session that any node has announced
	}
}

type agentView struct {
	lastMillis    int64 // start of the current silence; a new leader restarts it
	contactMillis int64 // the last contact; 0: none since this node became the leader
	holds         int64 // when a node last reported that the agent holds a lease
	open          int64 // when a node last reported a session that needs keepalives
	backoffReason string
	heartbeatPolicy
	load      float64
	current   int
	says      string // self-reported state, unless healthy
	node      string // node that last saw the agent
	at, ended int64  // times of last contact and disconnect, by that node's clock; 0 if unknown
}

// livenessReport is a liveness report about one agent.
type livenessReport struct {
	Agent   string   `json:"agent"`
	Load    *float64 `json:"load,omitempty"`
	Current int      `json:"current,omitempty"`
	State   string   `json:"state,omitempty"`
	Says    string   `json:"says,omitempty"` // self-reported state, for display
	Node    string   `json:"node"`
	Age     int64    `json:"age_ms,omitempty"` // an age rather than a time, because node clocks are not comparable
	At      int64    `json:"at_ms,omitempty"`  // by Node's clock; 0: unset
	Backoff string   `json:"rests,omitempty"`  // reason for a backoff, if any
	Whole   bool     `json:"whole,omitempty"`  // the Backoff field is valid even though Load is set
	Holds   bool     `json:"holds,omitempty"`  // the agent is silent but holds a valid lease (silence.go)
	Open    bool     `json:"open,omitempty"`   // the agent has a session that is no contact by itself (keepalive.go)

	Draining  *bool                  `json:"draining,omitempty"`  // only in broadcasts (draining.go)
	Abandoned *api.AbandonedHandlers `json:"abandoned,omitempty"` // only in broadcasts (abandoned.go)
}

func newTracker(now func() int64) *Tracker {
	r := &Tracker{now: now, tallies: trust.NewTallies(now), ahead: func() int64 { return 0 }, urgent: make(chan struct{}, 1)}
	r.mu.fresh = map[string]int64{}
	r.mu.view = map[string]*agentView{}
	r.mu.loads = map[string]float64{}
	r.mu.beats = map[string]lastHeartbeat{}
	r.mu.moves = map[string]announcement{}
	return r
}

// Seen records that an agent contacted this node.
func (r *Tracker) Seen(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.fresh[id] = r.now()
}

// seenAll is like Seen for several agents.
func (r *Tracker) seenAll(ids []string) {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		r.mu.fresh[id] = now
	}
}

// recordLoad records an agent's reported load.
func (r *Tracker) recordLoad(id string, load float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.mu.loads[id]; ok || len(r.mu.loads) < lease.MaxAgents {
		r.mu.loads[id] = load
	}
}

// Of returns an agent's attempt counts and reported load.
func (r *Tracker) Of(id string) (t trust.Tally, load float64) {
	r.mu.Lock()
	load = r.mu.loads[id]
	r.mu.Unlock()
	return r.tallies.Of(id), load
}

// Forget removes the state of a deregistered agent.
func (r *Tracker) Forget(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.loads, id)
	delete(r.mu.beats, id)
	delete(r.mu.moves, id)
}

func (r *Tracker) takeFresh(nodeID string) []livenessReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := make([]livenessReport, 0, len(r.mu.fresh))
	now := r.now()
	for id, at := range r.mu.fresh {
		s := livenessReport{Agent: id, Node: nodeID, Age: max(now-at, 0), At: at}
		if r.tallies.Progress(id).Replaced {
			s.Backoff = r.tallies.Suspension(id).Backoff(now, r.ahead())
		}
		r.attachHeartbeat(&s)
		out = append(out, s)
	}
	r.mu.fresh = map[string]int64{} // clear would keep the capacity, which every later call would scan
	return out
}

// merge applies liveness reports to the leader's view and returns those that it accepted. It
// ignores delayed reports that predate a known disconnect.
func (r *Tracker) merge(list []livenessReport) (news []livenessReport) {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range list {
		if s.Open {
			r.viewOf(s.Agent).open = now
			continue
		}
		if s.Holds {
			r.viewOf(s.Agent).holds = now
			continue
		}
		v := r.mu.view[s.Agent]
		if v == nil {
			v = &agentView{}
			r.mu.view[s.Agent] = v
		}
		if s.Node != "" && s.Node == v.node && s.At != 0 && s.At <= v.ended {
			continue
		}
		if s.Node != v.node || s.At == 0 {
			v.at, v.ended = 0, 0
		}
		v.lastMillis, v.node, v.at = max(v.lastMillis, now-s.Age), s.Node, max(v.at, s.At)
		v.contactMillis = max(v.contactMillis, now-s.Age)
		news = append(news, s)
		if s.Load == nil || s.Whole { // a forwarded heartbeat has no backoff state
			v.backoffReason = s.Backoff
		}
		if s.Load != nil {
			v.load, v.current, v.says, v.beats = *s.Load, s.Current, s.Says, true
		}
	}
	return news
}

// restart resets every agent's liveness timer. It is called when this node becomes the control leader.
func (r *Tracker) restart(ids []string) {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.mu.view)
	for _, id := range ids {
		r.mu.view[id] = &agentView{lastMillis: now}
	}
}

// last returns when the leader last saw an agent. An unknown agent counts as seen now.
func (r *Tracker) last(id string) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.viewOf(id).lastMillis
}

// viewOf returns the leader's view of an agent, creating it if necessary. Call with the lock held.
func (r *Tracker) viewOf(id string) *agentView {
	v := r.mu.view[id]
	if v == nil {
		v = &agentView{lastMillis: r.now()}
		r.mu.view[id] = v
	}
	return v
}

// describe adds the leader's view and statistics to an agent's replicated state.
func (r *Tracker) describe(a *api.Agent, declared float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.overlay(a, declared)
}

// record returns an agent's current evidence.
func (r *Tracker) record(id string) *trust.Record { return r.tallies.Record(id, r.now()+r.ahead()) }

// overlay implements describe. Call with the lock held.
func (r *Tracker) overlay(a *api.Agent, declared float64) {
	if v := r.mu.view[a.AgentID]; v != nil {
		a.Load, a.CurrentTasks, a.NodeID, a.Says = v.load, v.current, v.node, v.says
		if v.contactMillis != 0 {
			a.LastHeartbeat = spec.TimePtr(v.contactMillis + r.ahead())
		}
		if v.backoffReason != "" && a.State == api.AgentHealthy {
			a.State, a.StateReason = api.AgentDraining, v.backoffReason
		}
	}
	t := r.tallies.Of(a.AgentID)
	a.Completed, a.Failed = t.Completed, t.Failed
	a.Success = r.record(a.AgentID).Overall().Success(declared)
	a.Lost, a.Trust, a.MeasuredFrom = t.Lost, t.ReportRate(), spec.TimeOf(r.tallies.Since())
}

// StuckReason is the stored reason of an agent that is draining because its heartbeat says that it is stuck.
const StuckReason = "reports being stuck"

// seenHere merges liveness reports on the control leader. It updates the replicated state of agents that came
// back or reported a new state.
func (n *Directory) seenHere(ctx context.Context, list []livenessReport) (struct{}, error) {
	list = n.Tracker.merge(list)
	var cmds []ledger.Command
	n.Control.View(func(c *control.Control) {
		for _, s := range list {
			a, ok := c.Agent(s.Agent)
			if !ok {
				continue
			}
			want := a.State
			switch {
			case s.State == api.AgentDraining:
				want = control.AgentDraining
			case s.State == api.AgentHealthy, a.State == control.AgentUnresponsive, a.State == control.AgentOffline:
				want = control.AgentHealthy
			}
			if want != a.State {
				reason := "heard of at " + s.Node
				if s.Says == api.AgentStuck {
					reason = StuckReason
				}
				cmds = append(cmds, &control.AgentState{ID: s.Agent, State: want, Reason: reason})
			}
		}
	})
	if len(cmds) > 0 {
		for _, a := range n.DoLocal(ctx, spec.ControlShard, cmds) {
			if a.Err != nil {
				return struct{}{}, a.Err
			}
		}
	}
	return struct{}{}, nil
}
