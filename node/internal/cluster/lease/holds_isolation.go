package lease

import (
	"iter"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// The ledger isolates a task that keeps losing its agent; see [task.Isolation]. An agent's leases span all shards,
// so the agent's node enforces the isolation when it admits a lease (for several nodes, see holds_isolation_peers.go):
//
//   - Apart. One such task starts first. Each that ends or outlasts probationMillis lets two more start, up to maxApart
//     at once. A fleet that has crashed for another reason is thus soon busy again. Other tasks are not affected.
//   - Alone. The agent gets no other task until its tasks have ended or are drainMillis old, and then for aloneMillis.
//     It never starts beside an isolated task, and no isolated task starts beside it, for up to exclusiveMillis. Either
//     could be the cause of the crashes, and the task that runs alone would be blamed.
//   - Priority. A task that runs alone, or is about to, keeps only tasks of its own or a lower priority off the agent.
//     Priority never lifts the exclusion between isolated tasks, but decides which of them starts first.
//   - Ancestors. A granted task is not refused for an ancestor that the agent holds, which may be waiting for it.
//
// A refused lease returns to its leader, which keeps the task out of the queue for a while. The node remembers the
// task, and asks for it when its turn comes ([Holdings.NextIsolated]). Otherwise it would wait behind the whole queue
// each time. Queued tasks of a higher priority still go first, but only maxOvertakes of them, and they extend a drain
// by at most drainMillis. Every wait is bounded, because a running task may itself wait for the refused one.
const (
	probationMillis = 5_000
	maxApart        = 32
	drainMillis     = 30_000
	aloneMillis     = 60_000
	exclusiveMillis = 3_600_000 // how long a task that runs alone and another isolated task exclude each other

	minRefusedMillis = 1_000 // with drainMillis, bounds the time for which a refused task is offered to no other agent
	maxRefused       = 1024  // tasks remembered per agent and level; the others only return to their queue

	maxOvertakes = sched.OldestEvery - 1 // as in a queue
)

// isolation is the state of an agent that holds isolated tasks, or has been refused some.
type isolation struct {
	admitted     int       // leases with IsolationApart
	apart, alone []suspect // refused tasks, by priority and then oldest first

	// Since an isolated task last started: the tasks that went ahead of a refused one, and when the first of them did.
	overtakes   int
	overtakenAt int64

	elsewhere bool                    // a peer has taken ownership
	handovers uint64                  // number of takeovers by peers
	admitting int                     // see [Holdings.ExpectIsolated]
	remote    map[ledger.TaskID]*hold // the peers' leases at the last takeover
}

// suspect is a task that wants to start. Only isolated ones are remembered.
type suspect struct {
	id, parent ledger.TaskID
	priority   task.Priority
}

// refusedAt returns the list of refused tasks for a level of isolation.
func (x *isolation) refusedAt(level task.Isolation) *[]suspect {
	if level == task.IsolationAlone {
		return &x.alone
	}
	return &x.apart
}

// noteOvertake counts an ordinary task that starts ahead of a refused task of a lower priority.
func (x *isolation) noteOvertake(priority task.Priority, nowMillis int64) {
	outranks := func(list []suspect) bool { return len(list) > 0 && priority > list[0].priority }
	if !outranks(x.alone) && !outranks(x.apart) {
		return
	}
	if x.overtakes == 0 {
		x.overtakenAt = nowMillis
	}
	x.overtakes++
}

// heldAncestors returns a task's ancestors, as far as their leases are known. Call with the lock held.
func (h *Holdings) heldAncestors(state *isolation, task suspect) (list []*hold) {
	for id := task.parent; !id.IsZero(); {
		x := h.clusterLease(state, id)
		if x == nil {
			break
		}
		list = append(list, x)
		id = x.parent
	}
	return list
}

// startTime returns the earliest time at which the agent's current leases allow a task to start at the given level.
// Call with the lock held.
func (h *Holdings) startTime(agent string, x *isolation, level task.Isolation, candidate suspect, nowMillis int64) (at int64) {
	priority, ancestors := candidate.priority, h.heldAncestors(x, candidate)
	onProbation, firstEnd := 0, nowMillis+probationMillis
	var exclusiveUntil, isolatedUntil, drainedAt int64
	underIsolatedAncestor := false
	for _, held := range h.clusterLeases(agent, x) {
		if held.settling {
			continue
		}
		if slices.Contains(ancestors, held) {
			underIsolatedAncestor = underIsolatedAncestor || held.isolation != task.IsolationNone
			continue
		}
		since := held.since
		if held.priority > priority && x.overtakes > 0 { // such tasks keep starting during a drain
			since = min(since, x.overtakenAt)
		}
		drainedAt = max(drainedAt, since+drainMillis)
		if held.isolation != task.IsolationNone {
			isolatedUntil = max(isolatedUntil, held.since+exclusiveMillis)
		}
		switch end := held.since + probationMillis; {
		case held.isolation == task.IsolationAlone:
			if held.priority >= priority {
				at = max(at, held.since+aloneMillis)
			}
			exclusiveUntil = max(exclusiveUntil, held.since+exclusiveMillis)
		case held.isolation == task.IsolationApart && end > nowMillis:
			onProbation++
			firstEnd = min(firstEnd, end)
		}
	}
	if level == task.IsolationAlone {
		return max(isolatedUntil, drainedAt)
	}
	if len(x.alone) > 0 && !underIsolatedAncestor { // otherwise the refused task waits for that ancestor anyway
		next := x.alone[0].priority
		drains := next >= priority && isolatedUntil <= nowMillis
		outranked := next > priority && level == task.IsolationApart // it would make the other task wait even longer
		if drains || outranked {
			at = max(at, drainedAt, nowMillis+1)
		}
	}
	if level == task.IsolationNone {
		return at
	}
	if passed := x.admitted - onProbation; onProbation >= min(1+passed, maxApart) {
		at = max(at, firstEnd)
	}
	return max(at, exclusiveUntil)
}

// admitIsolated reports whether a lease keeps the isolation of its own task and of the agent's others. If it refuses an
// isolated task, it sets the grant's delay. Call with the lock held.
func (h *Holdings) admitIsolated(g *Grant, agent string, nowMillis int64) bool {
	x := h.mu.isolations[agent]
	if x == nil {
		if g.Isolation == task.IsolationNone {
			return true
		}
		x = h.isolationOf(agent)
	}
	delete(x.remote, g.ID) // the task's previous lease has ended
	candidate := suspect{id: g.ID, parent: g.Parent, priority: g.Priority}
	wait := h.startTime(agent, x, g.Isolation, candidate, nowMillis) - nowMillis
	if x.elsewhere {
		wait = max(wait, 1)
	}
	if g.Isolation == task.IsolationNone {
		if wait > 0 && !g.Handed {
			return false
		}
		x.noteOvertake(g.Priority, nowMillis)
		return true
	}
	refused := x.refusedAt(g.Isolation)
	same := func(s suspect) bool { return s.id == g.ID }
	if wait <= 0 {
		*refused = slices.DeleteFunc(*refused, same)
		if g.Isolation == task.IsolationApart {
			x.admitted++
		}
		x.overtakes = 0
		return true
	}
	x.remember(g.Isolation, candidate)
	g.DelayMillis = min(wait, drainMillis) + minRefusedMillis
	return false
}

// remember adds a task to the refused ones.
func (x *isolation) remember(level task.Isolation, candidate suspect) {
	refused := x.refusedAt(level)
	same := func(s suspect) bool { return s.id == candidate.id }
	if len(*refused) < maxRefused && !slices.ContainsFunc(*refused, same) {
		i := len(*refused)
		for i > 0 && (*refused)[i-1].priority < candidate.priority {
			i--
		}
		*refused = slices.Insert(*refused, i, candidate)
	}
}

// IsolationTurn tells a lease call what the isolation of tasks allows.
type IsolationTurn struct {
	Task    ledger.TaskID // if not zero, a refused task that the call should claim and ask for
	Blocked bool          // the agent may take no task from the queues, except as Yields allows
	Pending bool          // a refused task is waiting for its turn
	Yields  bool          // the call should first look for queued tasks with a priority above Above
	Above   task.Priority // see Yields
	Shared  bool          // the result depends on peers, and is current only after a sync
}

// NextIsolated returns what an agent's lease call may do now.
func (h *Holdings) NextIsolated(agent string, nowMillis int64) (turn IsolationTurn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.mu.isolations[agent]
	if x == nil {
		return turn
	}
	turn.Pending = len(x.alone)+len(x.apart) > 0
	turn.Shared = x.isShared()
	if x.elsewhere {
		turn.Blocked = true
		return turn
	}
	for _, level := range []task.Isolation{task.IsolationApart, task.IsolationAlone} { // both may start only if the first has a higher priority
		if list := *x.refusedAt(level); len(list) > 0 && h.startTime(agent, x, level, list[0], nowMillis) <= nowMillis {
			turn.Task = list[0].id
			turn.Above = list[0].priority
			turn.Yields = turn.Above < task.PriorityCritical && x.overtakes < maxOvertakes
			return turn
		}
	}
	turn.Above, turn.Blocked = h.blockedUpTo(agent, x, nowMillis)
	turn.Yields = turn.Blocked && turn.Above < task.PriorityCritical
	if !turn.Pending && x.admitting == 0 && !anyIsolated(h.clusterLeases(agent, x)) {
		delete(h.mu.isolations, agent)
	}
	return turn
}

// ClaimTurn forgets a refused task. It returns false if another lease call has claimed the task.
func (h *Holdings) ClaimTurn(agent string, id ledger.TaskID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.mu.isolations[agent]
	if x == nil {
		return false
	}
	before := len(x.apart) + len(x.alone)
	same := func(s suspect) bool { return s.id == id }
	x.apart = slices.DeleteFunc(x.apart, same)
	x.alone = slices.DeleteFunc(x.alone, same)
	return len(x.apart)+len(x.alone) < before
}

// blockedUpTo returns the highest priority at which an agent may take no ordinary task, if there is one. Call with the
// lock held.
func (h *Holdings) blockedUpTo(agent string, x *isolation, nowMillis int64) (highest task.Priority, blocked bool) {
	for p := task.PriorityLow; p <= task.PriorityCritical && h.startTime(agent, x, task.IsolationNone, suspect{priority: p}, nowMillis) > nowMillis; p++ {
		highest = p
		blocked = true
	}
	return highest, blocked
}

// Exclusion describes an agent that is reserved for a task that runs alone, or is about to.
type Exclusion struct {
	Task ledger.TaskID `json:"task"`
	UpTo task.Priority `json:"up_to"` // the highest priority that the agent refuses
}

// ExclusionOf returns the task for which an agent is reserved, or nil.
func (h *Holdings) ExclusionOf(agent string, nowMillis int64) *Exclusion {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.mu.isolations[agent]
	if x == nil {
		return nil
	}
	upTo, blocked := h.blockedUpTo(agent, x, nowMillis)
	if !blocked {
		return nil
	}
	for id, held := range h.clusterLeases(agent, x) {
		if held.isolation == task.IsolationAlone && !held.settling && held.since+aloneMillis > nowMillis {
			return &Exclusion{id, upTo}
		}
	}
	return &Exclusion{x.alone[0].id, upTo}
}

// anyIsolated reports whether one of the leases is isolated.
func anyIsolated(leases iter.Seq2[ledger.TaskID, *hold]) bool {
	for _, held := range leases {
		if held.isolation != task.IsolationNone {
			return true
		}
	}
	return false
}

// Blocked reports whether an agent refuses ordinary tasks now, because another task runs alone or is about to.
func (h *Holdings) Blocked(agent string, nowMillis int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	x := h.mu.isolations[agent]
	return x != nil && h.startTime(agent, x, task.IsolationNone, suspect{priority: task.PriorityLow}, nowMillis) > nowMillis
}

// Isolates reports whether an agent holds isolated tasks or waits for some.
func (h *Holdings) Isolates(agent string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.isolations[agent] != nil
}
