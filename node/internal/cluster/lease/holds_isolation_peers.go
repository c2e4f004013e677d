package lease

import (
	"iter"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// A load balancer sends an agent's lease calls to any node, so no node sees all its leases. While the agent holds or
// awaits an isolated task, one node at a time therefore owns its isolation, and only that node admits its leases.
//
//   - A node takes ownership by asking all peers. Each gives up its own ownership, hands over its refused tasks and
//     lists its leases, in one step. The list stays complete, because that peer must ask in turn before it admits more.
//   - A takeover fails if a peer asks during it. Of two concurrent takeovers, at least one thus fails.
//   - Every isolated lease needs a takeover. An agent without isolated tasks causes no message.
//   - A node that has no isolated task itself probes first, and forgets the isolation if no peer has one either.
//   - A peer that does not respond is left out, because isolation must not stop the agent.

// maxSharedLeases limits the ordinary leases in an IsolationReport.
const maxSharedLeases = 4096

// IsolationQuery asks a peer about an agent's isolation.
type IsolationQuery struct {
	Agent    string `json:"agent"`
	Takeover bool   `json:"takeover,omitempty"` // false: a probe, which changes nothing
}

// IsolationReport is the response to an IsolationQuery. A probe gets only Active.
type IsolationReport struct {
	Active          bool         `json:"active,omitempty"` // the node holds, awaits or is admitting an isolated task
	Held            []SharedTask `json:"held,omitempty"`
	Refused         []SharedTask `json:"refused,omitempty"`
	Admitted        int          `json:"admitted,omitempty"`
	Overtakes       int          `json:"overtakes,omitempty"`
	OvertakenMillis int64        `json:"overtaken_ms,omitempty"` // age of the first overtake
}

// SharedTask is a held or refused task in an IsolationReport.
type SharedTask struct {
	ID        ledger.TaskID  `json:"id"`
	Parent    ledger.TaskID  `json:"parent,omitzero"`
	Epoch     uint64         `json:"epoch,omitempty"`
	AgeMillis int64          `json:"age_ms,omitempty"`
	Isolation task.Isolation `json:"isolation,omitempty"`
	Priority  task.Priority  `json:"priority"`
	Granted   bool           `json:"granted,omitempty"` // false: the node knows the lease only from a renewal
}

// IsolationSync is a query in progress.
type IsolationSync struct {
	Query     IsolationQuery
	state     *isolation
	handovers uint64
}

// isolationOf returns an agent's isolation, creating it if necessary. Call with the lock held.
func (h *Holdings) isolationOf(agent string) *isolation {
	x := h.mu.isolations[agent]
	if x == nil {
		x = new(isolation)
		h.mu.isolations[agent] = x
	}
	return x
}

// isActive implements IsolationReport.Active. Call with the lock held.
func (h *Holdings) isActive(agent string, x *isolation) bool {
	return x.admitting+len(x.apart)+len(x.alone) > 0 || anyIsolated(h.leasesOf(agent))
}

// clusterLeases iterates over an agent's local leases and those that peers have listed. Call with the lock held.
func (h *Holdings) clusterLeases(agent string, x *isolation) iter.Seq2[ledger.TaskID, *hold] {
	return func(yield func(ledger.TaskID, *hold) bool) {
		for id, held := range h.leasesOf(agent) {
			if x.remote[id] == nil && !yield(id, held) {
				return
			}
		}
		for id, held := range x.remote {
			if !yield(id, held) {
				return
			}
		}
	}
}

// ExpectIsolated keeps an agent's isolation active until done is called, after the admission of an isolated lease.
func (h *Holdings) ExpectIsolated(agent string) (done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.isolationOf(agent)
	x.admitting++
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		x.admitting--
	}
}

// IsolatingAgents returns the agents that hold or await an isolated task through this node.
func (h *Holdings) IsolatingAgents() (agents []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for agent, x := range h.mu.isolations {
		if h.isActive(agent, x) {
			agents = append(agents, agent)
		}
	}
	return agents
}

// StartIsolationSync returns the query to send to all peers, or nil if this node can decide by itself.
func (h *Holdings) StartIsolationSync(agent string) *IsolationSync {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.mu.isolations[agent]
	if x == nil || !x.isShared() && x.admitting == 0 {
		return nil
	}
	return &IsolationSync{IsolationQuery{agent, h.isActive(agent, x)}, x, x.handovers}
}

// ReportIsolation serves a peer's query.
func (h *Holdings) ReportIsolation(q IsolationQuery, nowMillis int64) IsolationReport {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !q.Takeover {
		x := h.mu.isolations[q.Agent]
		return IsolationReport{Active: x != nil && h.isActive(q.Agent, x)}
	}
	x := h.isolationOf(q.Agent)
	report := IsolationReport{Admitted: x.admitted, Overtakes: x.overtakes, OvertakenMillis: nowMillis - x.overtakenAt}
	for _, level := range []task.Isolation{task.IsolationApart, task.IsolationAlone} {
		for _, s := range *x.refusedAt(level) {
			report.Refused = append(report.Refused, SharedTask{ID: s.id, Parent: s.parent, Priority: s.priority, Isolation: level})
		}
	}
	for id, held := range h.leasesOf(q.Agent) {
		fits := len(report.Held) < maxSharedLeases || held.isolation != task.IsolationNone
		if fits && !held.settling {
			report.Held = append(report.Held, SharedTask{ID: id, Parent: held.parent, Epoch: held.epoch, AgeMillis: nowMillis - held.since,
				Isolation: held.isolation, Priority: held.priority, Granted: held.granted})
		}
	}
	*x = isolation{elsewhere: true, handovers: x.handovers + 1, admitting: x.admitting}
	return report
}

// FinishIsolationSync records the peers' reports. It returns false if the sync must be repeated.
func (h *Holdings) FinishIsolationSync(s *IsolationSync, reports []IsolationReport, nowMillis int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	agent, x := s.Query.Agent, s.state
	if h.mu.isolations[agent] != x {
		return false
	}
	for i := range reports {
		x.inherit(&reports[i], nowMillis)
	}
	if x.handovers != s.handovers {
		return false
	}
	if !s.Query.Takeover {
		if h.isActive(agent, x) || AnyActive(reports) {
			return false
		}
		delete(h.mu.isolations, agent)
		return true
	}
	x.elsewhere = false
	x.remote = map[ledger.TaskID]*hold{}
	for i := range reports {
		for _, t := range reports[i].Held {
			h.addRemote(x, t, nowMillis)
		}
	}
	return true
}

// AnyActive reports whether a probe has found an isolated task.
func AnyActive(reports []IsolationReport) bool {
	return slices.ContainsFunc(reports, func(r IsolationReport) bool { return r.Active })
}

// isShared reports whether a decision depends on the state of peers.
func (x *isolation) isShared() bool { return x.elsewhere || len(x.remote) > 0 }

// inherit adds the state that a peer has handed over.
func (x *isolation) inherit(report *IsolationReport, nowMillis int64) {
	for _, t := range report.Refused {
		x.remember(t.Isolation, suspect{id: t.ID, parent: t.Parent, priority: t.Priority})
	}
	x.admitted += report.Admitted
	if report.Overtakes > x.overtakes {
		x.overtakes = report.Overtakes
		x.overtakenAt = nowMillis - report.OvertakenMillis
	}
}

// addRemote records a peer's lease. Of several records of one lease, that of the granting node counts. Call with the
// lock held.
func (h *Holdings) addRemote(x *isolation, t SharedTask, nowMillis int64) {
	if known := h.clusterLease(x, t.ID); known != nil {
		addsDetails := t.Epoch == known.epoch && t.Granted && !known.settling
		if t.Epoch <= known.epoch && !addsDetails {
			return
		}
	}
	x.remote[t.ID] = &hold{id: t.ID, parent: t.Parent, epoch: t.Epoch, since: nowMillis - t.AgeMillis, isolation: t.Isolation, priority: t.Priority}
}

// clusterLease returns a task's remote or local lease, or nil. Call with the lock held.
func (h *Holdings) clusterLease(x *isolation, id ledger.TaskID) *hold {
	if held := x.remote[id]; held != nil {
		return held
	}
	return h.of(id)
}
