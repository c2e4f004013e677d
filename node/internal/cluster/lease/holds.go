package lease

import (
	"iter"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// Holdings tracks the leases of the agents connected to this node. A new shard leader collects these leases
// before it reassigns tasks. Holdings also identifies the agent to notify when a lease is revoked.
type Holdings struct {
	ManyLeases int // manyLeases, unless a simulation lowers it

	clock  func() time.Time
	began  time.Time // start time; promises made by an earlier process are unknown
	Rested func()    // called with the lock held when an agent has started all its tasks
	Noted  sync.Once // loads the lease file of the previous process
	mu     struct {
		sync.Mutex
		byTask idTable[*hold]
		free   []*hold   // free list
		spare  []*holder // likewise
		agents map[string]*holder
		last   *holder // caches the last lookup in agents
		// aside holds, for each agent, the capacity that lease calls in progress have reserved.
		aside      map[string]int
		freed      map[string]chan struct{}  // by agent; closed when capacity is freed
		uses       map[string]*Usage         // has entries only for agents with concurrency limits
		byCap      map[string]map[string]int // lease counts by agent and capability; "": unknown capability
		promised   map[promiseTo]time.Time   // when each promise made to a peer expires; see Limits
		word       denials
		dropped    droppedLeases
		isolations map[string]*isolation // by agent; see holds_isolation.go
		revoked    []revokedLease        // oldest first; see holds_revoked.go
		// witnessed holds copies of leases that a new leader might otherwise miss (witness.go).
		witnessed map[ledger.TaskID]Witness
	}
}

// holder is an agent that holds tasks.
type holder struct {
	agent    string
	first    *hold // list of its leases
	held     int
	begun    int   // number of tasks that the agent reported as started
	settling int   // number of tasks whose outcomes are being committed
	until    int64 // latest known lease expiry, in ms
}

type hold struct {
	id          ledger.TaskID
	prev, next  *hold // other leases of the same holder
	agent       string
	by          *holder
	epoch       uint64
	leaseMillis int64  // 0: unknown
	renewAt     int64  // next automatic renewal, in ms
	checkAt     int64  // when the lease becomes overdue, in ms; see [Holdings.Overdue]
	capability  string // "": unknown or not needed

	action, target string     // empty: unknown
	since          int64      // when the agent got the task, in ms
	asked          int64      // time of the last recall, in ms; 0: never
	stealInfo      *StealInfo // nil: not stolen
	begun          bool       // the agent reported a start
	startOpen      bool       // no response has confirmed that the leader knows of the start
	settling       bool       // its outcome is being committed, so it counts against no limit
	abandoned      bool       // see [Holdings.StopRenewing]
	granted        bool       // this node admitted the lease, and so knows the next three fields
	isolation      task.Isolation
	priority       task.Priority
	parent         ledger.TaskID

	throttle *Throttle // nil: no proxied call was refused
}

// NewHoldings returns an empty Holdings. clock must be monotonic.
func NewHoldings(clock func() time.Time) *Holdings {
	h := &Holdings{clock: clock, began: clock(), ManyLeases: manyLeases}
	h.mu.agents = map[string]*holder{}
	h.mu.aside = map[string]int{}
	h.mu.isolations = map[string]*isolation{}
	h.mu.freed, h.mu.uses, h.mu.byCap = map[string]chan struct{}{}, map[string]*Usage{}, map[string]map[string]int{}
	h.mu.promised = map[promiseTo]time.Time{}
	h.mu.word = denials{terms: map[uint32]uint64{}, denied: map[ledger.TaskID]denial{}}
	h.mu.witnessed = map[ledger.TaskID]Witness{}
	return h
}

// Add records that the agent holds a task for leaseMillis from now. If leaseMillis is 0, the previous
// duration is kept. An older epoch never replaces a newer one. The capability may be empty if unknown.
func (h *Holdings) Add(id ledger.TaskID, agent, capability string, epoch uint64, leaseMillis, nowMillis int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.addLocked(id, agent, capability, epoch, leaseMillis, nowMillis)
}

// addLocked implements Add with the lock held. It returns the entry, or nil if a newer lease exists.
func (h *Holdings) addLocked(id ledger.TaskID, agent, capability string, epoch uint64, leaseMillis, nowMillis int64) *hold {
	at := h.mu.byTask.put(&id)
	x := *at
	switch {
	case x == nil:
		x = h.alloc()
		*at = x
	case x.epoch > epoch:
		return nil
	default:
		h.uncount(x)
	}
	if x.epoch != epoch || x.agent != agent {
		*x = hold{id: id, agent: agent, epoch: epoch, leaseMillis: x.leaseMillis, capability: x.capability, since: nowMillis}
	}
	if capability != "" {
		x.capability = capability
	}
	if leaseMillis != 0 {
		x.leaseMillis = leaseMillis
	}
	x.renewAt, x.checkAt = nowMillis+x.leaseMillis/renewParts, nowMillis+x.leaseMillis+OverdueMillis
	x.by = h.holder(agent)
	if x.prev, x.next = nil, x.by.first; x.next != nil {
		x.next.prev = x
	}
	x.by.first = x
	x.by.held++
	x.by.until = max(x.by.until, nowMillis+x.leaseMillis)
	if x.settling {
		x.by.settling++
	} else {
		h.countCapability(x, 1)
	}
	if x.begun {
		x.by.begun++
	}
	return x
}

// holder returns an agent's entry, creating it if necessary. Call with the lock held.
func (h *Holdings) holder(agent string) *holder {
	if by := h.mu.last; by != nil && by.agent == agent {
		return by
	}
	by := h.mu.agents[agent]
	if by == nil {
		if last := len(h.mu.spare) - 1; last >= 0 {
			by, h.mu.spare = h.mu.spare[last], h.mu.spare[:last]
		} else {
			by = new(holder)
		}
		*by = holder{agent: agent}
		h.mu.agents[agent] = by
	}
	h.mu.last = by
	return by
}

// held returns the number of tasks that an agent holds. Call with the lock held.
func (h *Holdings) held(agent string) int {
	if by := h.mu.agents[agent]; by != nil {
		return by.held
	}
	return 0
}

// leasesOf iterates over an agent's leases. The loop may forget the current lease. Call with the lock held.
func (h *Holdings) leasesOf(agent string) iter.Seq2[ledger.TaskID, *hold] {
	return func(yield func(ledger.TaskID, *hold) bool) {
		if by := h.mu.agents[agent]; by != nil {
			for x := by.first; x != nil; {
				next := x.next
				if !yield(x.id, x) {
					return
				}
				x = next
			}
		}
	}
}

// of returns a task's local lease, or nil. Call with the lock held.
func (h *Holdings) of(id ledger.TaskID) *hold {
	if x := h.mu.byTask.find(&id); x != nil {
		return *x
	}
	return nil
}

// holdChunk is the number of entries allocated at once.
const holdChunk = 64

// alloc allocates an empty entry. Call with the lock held.
func (h *Holdings) alloc() *hold {
	if len(h.mu.free) == 0 {
		for chunk := make([]hold, holdChunk); len(chunk) > 0; chunk = chunk[1:] {
			h.mu.free = append(h.mu.free, &chunk[0])
		}
	}
	x := h.mu.free[len(h.mu.free)-1]
	h.mu.free = h.mu.free[:len(h.mu.free)-1]
	*x = hold{}
	return x
}

// forget removes a lease. The entry x stays valid until the lock is released. Call with the lock held.
func (h *Holdings) forget(id ledger.TaskID, x *hold) {
	h.uncount(x)
	h.mu.byTask.remove(&id)
	h.mu.free = append(h.mu.free, x)
}

const (
	renewParts = 3 // number of renewals per lease period
	// A node with more than manyLeases renews a lease up to 1/renewEarlyParts of its duration early, together with
	// others. Otherwise each lease would cause its own scan of all leases.
	manyLeases      = 256
	renewEarlyParts = 12
)

// ToRenew returns, by shard, the leases of connected agents that are due for renewal, and schedules their
// next renewal. The result next is the earliest upcoming renewal time, or 0 if there is none.
func (h *Holdings) ToRenew(connected map[string]struct{}, nowMillis int64) (due map[uint32][]RenewRequest, next int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, x := range h.mu.byTask.all() {
		if _, ok := connected[x.agent]; !ok || x.abandoned {
			continue
		}
		if x.renewAt <= nowMillis || h.mu.byTask.count > h.ManyLeases && x.renewAt-x.leaseMillis/renewEarlyParts <= nowMillis {
			if due == nil {
				due = map[uint32][]RenewRequest{}
			}
			due[id.Shard()] = append(due[id.Shard()], RenewRequest{ID: id, Agent: x.agent, Epoch: x.epoch, Start: x.startOpen, Verb: "renew"})
			x.renewAt = nowMillis + max(x.leaseMillis/renewParts, MinRenewMillis)
		}
		if next == 0 || x.renewAt < next {
			next = x.renewAt
		}
	}
	return due, next
}

// SetAside reserves capacity for up to the wanted number of tasks within an agent's limit, and returns the
// amount reserved. This keeps concurrent lease calls from exceeding the limit together. Call
// [Holdings.Release] after adding the granted leases.
func (h *Holdings) SetAside(agent string, want, limit int) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	room := max(0, min(want, limit-h.occupied(agent)-h.mu.aside[agent]))
	if room > 0 {
		h.mu.aside[agent] += room
	}
	return room
}

// Release frees capacity reserved by [Holdings.SetAside].
func (h *Holdings) Release(agent string, room int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if room == 0 {
		return
	}
	if h.mu.aside[agent] -= room; h.mu.aside[agent] == 0 {
		delete(h.mu.aside, agent)
	}
	h.signal(agent)
}

// signal wakes the calls that wait for an agent's capacity. Call with the lock held.
func (h *Holdings) signal(agent string) {
	if ch := h.mu.freed[agent]; ch != nil {
		close(ch)
		delete(h.mu.freed, agent)
	}
}

// freedChan returns a channel that is closed when the agent next frees a lease or reserved capacity.
func (h *Holdings) freedChan(agent string) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.freedLocked(agent)
}

func (h *Holdings) freedLocked(agent string) <-chan struct{} {
	ch := h.mu.freed[agent]
	if ch == nil {
		ch = make(chan struct{})
		h.mu.freed[agent] = ch
	}
	return ch
}

// uncount removes the lease x from its agent's list and counts. Call with the lock held.
func (h *Holdings) uncount(x *hold) {
	h.signal(x.agent)
	if x.settling {
		x.by.settling--
	} else {
		h.countCapability(x, -1)
	}
	by := x.by
	if x.prev != nil {
		x.prev.next = x.next
	} else {
		by.first = x.next
	}
	if x.next != nil {
		x.next.prev = x.prev
	}
	if by.held--; x.begun {
		by.begun--
	}
	if by.held == 0 {
		delete(h.mu.agents, by.agent)
		h.mu.last = nil
		h.mu.spare = append(h.mu.spare, by)
	}
	h.notifyAllStarted(by)
}

// Drop removes a task's lease if its epoch is at most the given epoch.
func (h *Holdings) Drop(id ledger.TaskID, epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.epoch <= epoch {
		h.forget(id, x)
	}
}

// DropAgent removes all of an agent's leases.
func (h *Holdings) DropAgent(agent string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.mu.isolations, agent)
	for id, x := range h.leasesOf(agent) {
		h.noteRevoked(x)
		h.dropUnended(id, x)
	}
}

// Freed returns a channel that is closed when one of the agent's leases next changes or ends. It returns nil if the
// agent has none.
func (h *Holdings) Freed(agent string) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.held(agent) == 0 {
		return nil
	}
	return h.freedLocked(agent)
}

// Begun returns the number of an agent's leases that it has reported as started.
func (h *Holdings) Begun(agent string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if by := h.mu.agents[agent]; by != nil {
		return by.begun
	}
	return 0
}

// Count returns the number of tasks that an agent holds through this node.
func (h *Holdings) Count(agent string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.held(agent)
}

// Revoked is a lease that was ended by someone other than its holder.
type Revoked struct {
	ID     ledger.TaskID `json:"id"`
	Agent  string        `json:"agent"`
	Epoch  uint64        `json:"epoch"`
	Reason string        `json:"reason"`
}

// Applied removes the leases that events have ended, and returns those that were revoked.
func (h *Holdings) Applied(events []task.Event) (gone []Revoked) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.byTask.count+len(h.mu.witnessed) == 0 {
		return nil
	}
	for i := range events {
		e := &events[i]
		if len(h.mu.witnessed) > 0 {
			h.dropWitness(e)
		}
		if e.From == 0 { // a new task has no holder
			continue
		}
		x := h.of(e.ID)
		if x == nil || !e.State.Terminal() && (e.Epoch < x.epoch || e.State == ledger.StateRunning && e.Epoch == x.epoch) {
			continue
		}
		h.forget(e.ID, x)
		if e.Epoch == x.epoch && e.Agent == x.agent && e.Settled {
			continue // the holder itself ended the lease
		}
		h.noteRevoked(x)
		reason := e.State.String()
		if !e.State.Terminal() && e.State != ledger.StateUnknown {
			reason = "stale_lease"
		}
		if h := e.Handoff; h != nil && h.State == task.HandoffAccepted {
			reason = "handed_over"
		}
		gone = append(gone, Revoked{ID: e.ID, Agent: x.agent, Epoch: x.epoch, Reason: reason})
	}
	return gone
}
