package agents

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/liveness"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/blueprint"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// Limits of a manifest.
const (
	MaxCapabilities  = 256
	MaxManifestBytes = 64 << 10
	minHeartbeat     = 100 * time.Millisecond
	maxHeartbeat     = 24 * time.Hour
)

// Register creates or replaces an agent's manifest.
func (n *Agents) Register(ctx context.Context, m api.Manifest) (api.Agent, error) {
	if _, err := n.register(ctx, m); err != nil {
		return api.Agent{}, err
	}
	return n.Agent(ctx, m.AgentID)
}

// register is like Register, but does not read the agent back from the control leader.
func (n *Agents) register(ctx context.Context, m api.Manifest) (changed bool, err error) {
	caps, err := parseManifest(&m)
	if err != nil {
		return false, err
	}
	if err := n.stamp(ctx, &m); err != nil {
		return false, err
	}
	b, jerr := json.Marshal(m)
	if jerr != nil {
		return false, problem.InvalidManifest(jerr.Error())
	}
	if f := text.JSON(b); f != nil { // limits and metadata are raw client JSON
		return false, problem.InvalidManifest(f.Error())
	}
	if len(b) > MaxManifestBytes {
		return false, problem.InvalidManifest(fmt.Sprintf("it has %d bytes; the limit is %d", len(b), MaxManifestBytes))
	}
	a := n.commitRegistration(ctx, &ledger.AgentRegister{ID: m.AgentID, Manifest: b, Capabilities: caps, MaxTasks: uint32(m.MaxTasks)}, &m)
	if a.Err != nil {
		return false, problem.From(a.Err)
	}
	if a.Outcome.Code != ledger.OK {
		return false, problem.RefusedAgent(m.AgentID, a.Outcome)
	}
	n.removeSlot(m.AgentID) // the next lease sees the new capabilities
	n.Tracker.resetBackoff(m.AgentID)
	n.Tracker.seen(m.AgentID)
	return !a.Outcome.Replayed, nil
}

// Check validates a manifest's fields as [Agents.Register] does.
func Check(m *api.Manifest) error {
	_, err := parseManifest(m)
	return err
}

func parseManifest(m *api.Manifest) ([]ledger.CapabilitySpec, error) {
	if m.AgentID == "" || len(m.AgentID) > spec.MaxNameBytes || strings.ContainsAny(m.AgentID, "/ \t\n") {
		return nil, problem.InvalidManifest(fmt.Sprintf("agent_id %q must be 1 to %d bytes without slashes or whitespace", m.AgentID, spec.MaxNameBytes))
	}
	if m.AgentID == "." || m.AgentID == ".." {
		return nil, problem.InvalidManifest(fmt.Sprintf("agent_id %q is a reserved URL path segment; choose another ID", m.AgentID))
	}
	if e := spec.CheckNames("agent_id", m.AgentID); e != nil {
		return nil, e
	}
	for _, s := range []string{m.AgentID, m.FleetID} {
		if f := text.Name(s); f != nil {
			return nil, problem.InvalidManifest(fmt.Sprintf("%q, %v", s, f))
		}
	}
	if len(m.Capabilities) == 0 || len(m.Capabilities) > MaxCapabilities {
		return nil, problem.InvalidManifest(fmt.Sprintf("it has %d capabilities; it must have 1 to %d", len(m.Capabilities), MaxCapabilities))
	}
	if m.MaxTasks < 0 || m.MaxTasks > 1<<20 {
		return nil, problem.InvalidManifest(fmt.Sprintf("max_concurrent_tasks %d must be between 0 and %d", m.MaxTasks, 1<<20))
	}
	if m.Heartbeat != 0 && !(m.Heartbeat >= minHeartbeat.Seconds() && m.Heartbeat <= maxHeartbeat.Seconds()) {
		return nil, problem.InvalidManifest(fmt.Sprintf("heartbeat_seconds %g must be between %g and %g", m.Heartbeat, minHeartbeat.Seconds(), maxHeartbeat.Seconds()))
	}
	var caps []ledger.CapabilitySpec
	for _, c := range m.Capabilities {
		if c.Action == "" || c.Target == "" || len(c.Action) > spec.MaxNameBytes || len(c.Target) > spec.MaxNameBytes || strings.ContainsAny(c.Action, ": \t\n") {
			return nil, problem.InvalidManifest(fmt.Sprintf("capability %q:%q is not ACTION:TARGET", c.Action, c.Target))
		}
		if e := spec.CheckText(fmt.Sprintf("capability %q", c.Action+":"+c.Target), c.Action, c.Target); e != nil {
			return nil, problem.InvalidManifest(e.Detail)
		}
		x := ledger.CapabilitySpec{Action: c.Action, Target: c.Target, MaxConcurrent: uint32(max(c.MaxConcurrent, 0)), ConfidenceMillis: 500}
		if c.Confidence != nil {
			if *c.Confidence < 0 || *c.Confidence > 1 {
				return nil, problem.InvalidManifest(fmt.Sprintf("confidence %g of %s:%s must be between 0 and 1", *c.Confidence, c.Action, c.Target))
			}
			x.ConfidenceMillis = uint32(*c.Confidence * 1000)
		}
		caps = append(caps, x)
	}
	if m.Blueprint != "" && !blueprint.IsID(m.Blueprint) {
		return nil, problem.InvalidManifest(fmt.Sprintf("blueprint %.80q is not a valid blueprint ID", m.Blueprint))
	}
	return underBlueprint(caps, m.Blueprint), nil
}

// agentsRequest reads agents from the control leader, the only node that knows when each was last
// seen.
type agentsRequest struct {
	ID     string          `json:"id,omitempty"`
	Filter api.AgentFilter `json:"filter"`
}

// Agent returns one agent.
func (n *Agents) Agent(ctx context.Context, id string) (api.Agent, error) {
	as, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodAgents, agentsRequest{ID: id}, n.agentsHere)
	if err != nil {
		return api.Agent{}, err
	}
	if len(as) == 0 {
		return api.Agent{}, problem.NoAgent(id)
	}
	return as[0], nil
}

// Agents lists agents in ID order, or by rank if the filter names an action.
func (n *Agents) Agents(ctx context.Context, f api.AgentFilter) (api.AgentPage, error) {
	page := api.AgentPage{Agents: []api.Agent{}}
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return page, err
	}
	f.State = strings.ToLower(f.State)
	if states := []string{"", api.AgentHealthy, api.AgentDraining, api.AgentUnresponsive, api.AgentOffline}; !slices.Contains(states, f.State) {
		return page, problem.UnknownAgentState(f.State, states[1:])
	}
	cur, err := problem.OpenCursor(n.CursorKey, "agents", f.Cursor)
	if err != nil {
		return page, err
	}
	a, err := n.agentPage(ctx, agentPageRequest{Filter: f, From: int(cur.Seq), Limit: limit})
	if err != nil {
		return page, err
	}
	page.Count, page.Recommended = a.Count, a.Recommended
	page.Agents = append(page.Agents, a.Agents...)
	if to := int(cur.Seq) + len(a.Agents); to < a.Count {
		page.NextCursor = problem.Cursor{Kind: "agents", Seq: uint64(to)}.Seal(n.CursorKey)
	}
	return page, nil
}

func (n *Agents) agentsHere(ctx context.Context, q agentsRequest) ([]api.Agent, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return nil, err
	}
	out := []api.Agent{}
	var bad error
	n.Control.View(func(c *ledger.Control) {
		add := func(a ledger.Agent) {
			x, err := n.renderAgent(&a)
			if err != nil {
				bad = err
				return
			}
			if f := q.Filter; (f.State == "" || f.State == x.State) && (f.FleetID == "" || f.FleetID == x.FleetID) &&
				(f.Action == "" && f.Target == "" || CanDo(a.Capabilities, f.Action, f.Target)) {
				out = append(out, x)
			}
		}
		if q.ID != "" {
			if a, ok := c.Agent(q.ID); ok {
				if add(a); len(out) > 0 {
					out[0].AgentVersion = ledger.AgentVersion(a.Manifest)
				}
			}
			return
		}
		for _, a := range c.Agents() {
			add(a)
		}
	})
	if bad != nil {
		return nil, problem.Internal(bad)
	}
	n.scores.Rate(out)
	return out, nil
}

// CanDo reports whether one of caps covers action and target. An empty argument matches everything.
func CanDo(caps []ledger.CapabilitySpec, action, target string) bool {
	for _, c := range caps {
		if (action == "" || c.Action == action || c.Action == "*") && (target == "" || c.Target == target || c.Target == "*") {
			return true
		}
	}
	return false
}

func (n *Agents) renderAgent(a *ledger.Agent) (api.Agent, error) {
	x := api.Agent{State: a.State.String(), StateReason: a.Reason, RegisteredAt: spec.TimeOf(a.RegisteredMillis)}
	if err := json.Unmarshal(text.Within(a.Manifest), &x.Manifest); err != nil {
		return x, fmt.Errorf("manifest of agent %s: %w", a.ID, err)
	}
	n.Tracker.describe(&x, declared(x.Capabilities))
	x.MeasuredBy = n.ID.NodeID
	if x.State == api.AgentHealthy {
		for _, c := range a.Capabilities {
			x.Available = append(x.Available, c.Action+":"+c.Target)
		}
	}
	return x, nil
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
func (n *Agents) Heartbeat(ctx context.Context, id string, h api.Heartbeat) (api.HeartbeatAck, error) {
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
	a, err := n.agentLocal(ctx, id)
	if err != nil {
		return api.HeartbeatAck{}, err
	}
	away := a.State == ledger.AgentUnresponsive || a.State == ledger.AgentOffline // true if the agent has come back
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

// registered reads an agent from the local replica.
func (n *Agents) registered(id string) (a ledger.Agent, ok bool) {
	n.Control.View(func(c *ledger.Control) { a, ok = c.Agent(id) })
	return a, ok
}

// agentLocal reads an agent from the local replica. If only the leader has the agent, it waits for
// replication.
func (n *Agents) agentLocal(ctx context.Context, id string) (ledger.Agent, error) {
	a, ok := n.registered(id)
	if ok {
		return a, nil
	}
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	if _, err := n.Agent(ctx, id); err != nil {
		return a, err
	}
	for ctx.Err() == nil { // the agent is registered, but the local replica lacks it
		if a, ok = n.registered(id); ok {
			return a, nil
		}
		if !n.Pause(ctx, nil) {
			break
		}
	}
	return a, problem.NoAgent(id)
}

// slotOf returns the agent's slot on this node, creating it on first use.
func (n *Agents) slotOf(ctx context.Context, id string) (*agentSlot, error) {
	n.AgentSlots.Lock()
	s := n.AgentSlots.Of[id]
	n.AgentSlots.Unlock()
	if s != nil {
		return s, nil
	}
	a, err := n.agentLocal(ctx, id)
	if err != nil {
		return nil, err
	}
	s = &agentSlot{agent: id, home: n.fleets.HomeOf(&a), max: int(a.MaxTasks), limits: LimitsOf(&a), declared: priorOf(a.Capabilities), handoffs: takesHandoffs(&a)}
	s.parked.list = &n.parked
	s.mu.waiting = map[*sched.Worker]parkedCall{}
	for _, c := range a.Capabilities {
		s.caps = append(s.caps, c.Action+":"+c.Target)
	}
	n.AgentSlots.Lock()
	defer n.AgentSlots.Unlock()
	if old := n.AgentSlots.Of[id]; old != nil {
		return old, nil
	}
	if home := n.fleets.LocalHome(id); home != s.home { // the agent has just moved to another fleet or deregistered
		s.mu.closed = true
		return s, nil
	}
	if len(n.AgentSlots.Of) >= lease.MaxAgents {
		return nil, problem.Overloaded("the number of agents on one node")
	}
	n.AgentSlots.Of[id] = s
	if s.handoffs {
		n.Background(func() { n.Handoffs.Look(id) })
	}
	n.Holds.Limit(id, s.limits, func() { s.wake(lease.MaxAgents) })
	return s, nil
}

// removeSlot removes an agent's slot and wakes its waiting lease calls.
func (n *Agents) removeSlot(id string) {
	n.AgentSlots.Lock()
	s := n.AgentSlots.Of[id]
	delete(n.AgentSlots.Of, id)
	n.AgentSlots.Unlock()
	if s != nil {
		s.close()
	}
}

// Registered handles agent events from the control shard on every node. Each shard leader expires
// the leases of lost or removed agents.
func (n *Agents) Registered(events []ledger.AgentEvent) {
	n.Applied.Ring()
	for _, e := range events {
		if e.From == 0 || e.Reason == registeredAgain {
			n.noteDedicated(n.PoolOf(e.ID))
			n.scores.Registered(e.ID)
		}
		if e.From != 0 && (e.Reason == ledger.PermitChanged || e.Reason == ledger.CertificateChanged || e.Reason == registeredAgain) {
			n.removeSlot(e.ID) // the next lease sees the new capabilities
			n.drainLanes(e.ID)
			if n.Sessions.Connected(e.ID) {
				n.Background(func() { n.checkHeartbeatInterval(e.ID) })
			}
		} else if e.State != ledger.AgentHealthy {
			n.drainLanes(e.ID)
		}
		switch e.State {
		case ledger.AgentUnresponsive, ledger.AgentOffline, ledger.AgentGone:
			if e.State == ledger.AgentUnresponsive && e.Reason != missed { // the agent keeps its leases until they expire
				continue
			}
			pool := n.fleets.LastHome(e.ID).Pool()
			n.removeSlot(e.ID)
			n.Holds.DropAgent(e.ID)
			if e.State == ledger.AgentGone {
				n.Tracker.forget(e.ID)
				n.scores.Deregistered(e.ID)
				n.fleets.Forget(e.ID)
				n.Holds.Limit(e.ID, lease.Limits{}, nil)
				n.Background(func() { n.dismiss(e.ID) })
			}
			n.Background(func() { n.expireAgent(e.ID, pool) })
		}
	}
}

// registeredAgain is the event reason for a replaced manifest.
const registeredAgain = "registered"

// expireAgent proposes the expiry of an agent's leases in the shards that this node leads. If the agent
// is dedicated to a pool, it skips the actions that another fleet declared under the same name.
func (n *Agents) expireAgent(id, pool string) {
	for shard, r := range *n.Replicas.Of.Load() {
		d := r.LeaseTable
		cmds := slices.DeleteFunc(d.Lost(id), func(c ledger.Command) bool {
			b, _ := d.BriefOf(c.(*ledger.Expire).ID)
			return pool != "" && b.Self && !n.Serves(pool, b.Fleet)
		})
		if len(cmds) > 0 {
			n.Cfg.Logger.Info("agent lost; expiring its leases", "layer", "L5", "agent", id, "shard", shard, "tasks", len(cmds))
			n.DoLocal(n.Ctx, shard, cmds)
		}
	}
}

// Session keeps an agent connected and notifies it of revoked leases. The agent counts as alive while the
// session lasts, and as lost when the connection breaks. The holding argument lists the agent's existing
// leases; Session renews the valid ones and revokes the rest.
func (n *Agents) Session(ctx context.Context, id string, holding []api.Held, send func(api.SessionEvent) error) error {
	if _, err := n.agentLocal(ctx, id); err != nil {
		return err
	}
	turn := n.Turns.next(id, 0)
	s := n.Sessions.open(id, turn)
	defer func() { n.sessionEnded(id, s, liveness.From(ctx).Silent()) }()
	n.announceSession(id, turn)
	if err := send(api.SessionEvent{Type: "hello"}); err != nil {
		return nil
	}
	n.checkHeartbeatInterval(id)
	n.reportConnected(id)
	for _, h := range holding {
		if _, err := n.Renew(ctx, h.TaskID, api.Claim{AgentID: id, Epoch: h.Epoch}); err != nil {
			if e := problem.From(err); e.Retry == api.RetryNo {
				s.revoke(api.SessionEvent{Type: "revoked", TaskID: h.TaskID, Epoch: h.Epoch, Reason: e.Code})
			}
		}
	}
	ping := time.NewTicker(sessionPing)
	defer ping.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.Ctx.Done():
			return nil
		case <-s.fenced:
			return s.over(id)
		case <-s.notify:
			list, err := s.takeEvents(api.MaxBatch)
			if err != nil {
				return err
			}
			for _, ev := range list {
				if send(ev) != nil {
					return nil
				}
			}
		case <-ping.C:
			if send(api.SessionEvent{Type: "ping"}) != nil {
				return nil
			}
		}
	}
}

// Agent liveness timings.
const (
	sessionPing  = 5 * time.Second
	sessionGrace = time.Second // time that an agent has to reconnect before it counts as lost
	missedBeats  = 3
)

// sessionEnded reports a lost connection to the control leader, unless the agent
// reconnects within sessionGrace. A silent agent keeps its leases until they expire.
func (n *Agents) sessionEnded(id string, s *session, silent bool) {
	if !n.Sessions.close(id, s) || n.Closing() { // a newer session has replaced this one, or the node is stopping
		return
	}
	ended := n.NowMillis()
	n.Background(func() {
		t := time.NewTimer(sessionGrace)
		defer t.Stop()
		select {
		case <-t.C:
		case <-n.Ctx.Done():
			return
		}
		if elsewhere := n.Sessions.back(id); elsewhere || n.Sessions.Connected(id) {
			return
		}
		if silent && n.FormatOf(spec.ControlShard) < ledger.Format3 {
			return // a leader of an older release would end the agent's leases
		}
		_, err := route.OnLeader(n.Ctx, n.Router, spec.ControlShard, route.MethodAgentGone, goneRequest{Agent: id, Age: n.NowMillis() - ended, Node: n.ID.NodeID, At: ended, Silent: silent}, n.goneHere)
		if err != nil {
			n.Cfg.Logger.Warn("failed to report lost agent; its leases will expire normally", "layer", "L3", "agent", id, "error", err)
		}
	})
}
