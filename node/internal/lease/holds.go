package lease

import (
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
)

// Holdings remembers which tasks the agents connected to this node hold. A new
// shard leader asks for it before it dispatches anything; an agent whose task
// ended without it is told.
type Holdings struct {
	clock  func() time.Time
	began  time.Time // promises made before are forgotten
	Rested func()    // called with the lock held when an agent has begun with all it holds
	Noted  sync.Once // what a former process noted has been read
	mu     struct {
		sync.Mutex
		byTask idTable[*hold]
		free   []*hold // forgotten, for the next
		agents map[string]*holder
		last   *holder // of agents: whose task was entered last
		// aside is room that lease calls under way may fill.
		aside    map[string]int
		freed    map[string]chan struct{}  // by agent: closed when a task was let go
		uses     map[string]*Use           // of agents that have limits
		byCap    map[string]map[string]int // of those with limits by capability, what is held; "": not known
		promised map[promiseTo]time.Time   // when what was promised to peers is over
		word     word
		// witnessed are leases that a new leader might else not hear of (witness.go).
		witnessed map[ledger.TaskID]Witness
	}
}

// holder is an agent that holds tasks.
type holder struct {
	agent string
	held  int
	begun int   // of them, those the agent said it began with
	until int64 // ms: when the last of its leases ends, as far as it is known here
}

type hold struct {
	agent       string
	by          *holder
	epoch       uint64
	leaseMillis int64  // 0: not known here
	renewAt     int64  // ms; for agents whose session renews
	capability  string // "": not known, or of no matter

	action, target string // empty: not known here
	since          int64  // held since, ms
	asked          int64  // to return it, ms; 0: never
	theft          *Theft // nil: it was not stolen
	begun          bool   // its agent said that it began with it

	throttle *Throttle // nil: no proxied call was refused
}

// NewHoldings has nothing; clock is this node's steady one.
func NewHoldings(clock func() time.Time) *Holdings {
	h := &Holdings{clock: clock, began: clock()}
	h.mu.agents = map[string]*holder{}
	h.mu.aside = map[string]int{}
	h.mu.freed, h.mu.uses, h.mu.byCap = map[string]chan struct{}{}, map[string]*Use{}, map[string]map[string]int{}
	h.mu.promised = map[promiseTo]time.Time{}
	h.mu.word = word{terms: map[uint32]uint64{}, denied: map[ledger.TaskID]denial{}}
	h.mu.witnessed = map[ledger.TaskID]Witness{}
	return h
}

// Add notes that agent holds a task for LeaseMillis from now on (0: as long as
// was known before); an older epoch never replaces a newer. capability may be
// "", see hold.
func (h *Holdings) Add(id ledger.TaskID, agent, capability string, epoch uint64, leaseMillis, nowMillis int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.enter(id, agent, capability, epoch, leaseMillis, nowMillis)
}

// enter is add with the lock held; it returns the lease as entered, nil when a
// newer one stands.
func (h *Holdings) enter(id ledger.TaskID, agent, capability string, epoch uint64, leaseMillis, nowMillis int64) *hold {
	at := h.mu.byTask.put(&id)
	x := *at
	switch {
	case x == nil:
		x = h.fresh()
		*at = x
	case x.epoch > epoch:
		return nil
	default:
		h.less(x)
	}
	if x.epoch != epoch || x.agent != agent {
		*x = hold{agent: agent, epoch: epoch, leaseMillis: x.leaseMillis, capability: x.capability, since: nowMillis}
	}
	if capability != "" {
		x.capability = capability
	}
	if leaseMillis != 0 {
		x.leaseMillis = leaseMillis
	}
	x.renewAt = nowMillis + x.leaseMillis/renewParts
	x.by = h.holder(agent)
	x.by.held++
	x.by.until = max(x.by.until, nowMillis+x.leaseMillis)
	if of := h.mu.byCap[agent]; of != nil {
		of[x.capability]++
	}
	if x.begun {
		x.by.begun++
	}
	return x
}

// holder is who an agent is, that holds a task or is about to. Call with the lock held.
func (h *Holdings) holder(agent string) *holder {
	if by := h.mu.last; by != nil && by.agent == agent {
		return by
	}
	by := h.mu.agents[agent]
	if by == nil {
		by = &holder{agent: agent}
		h.mu.agents[agent] = by
	}
	h.mu.last = by
	return by
}

// held is how many tasks an agent holds. Call with the lock held.
func (h *Holdings) held(agent string) int {
	if by := h.mu.agents[agent]; by != nil {
		return by.held
	}
	return 0
}

// of is what is held of a task here, nil if nothing is. Call with the lock held.
func (h *Holdings) of(id ledger.TaskID) *hold {
	if x := h.mu.byTask.find(&id); x != nil {
		return *x
	}
	return nil
}

// holdChunk is for how many tasks room is made at once.
const holdChunk = 64

// fresh is room for one more. Call with the lock held.
func (h *Holdings) fresh() *hold {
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

// forget lets a task go: x is good until the lock is released. Call with the lock
// held.
func (h *Holdings) forget(id ledger.TaskID, x *hold) {
	h.less(x)
	h.mu.byTask.remove(&id)
	h.mu.free = append(h.mu.free, x)
}

// renewParts is how often a lease is renewed before it would end.
const renewParts = 3

// ToRenew lists, by shard, the leases of agents in connected that want to be
// renewed by now; each is listed again only after another part of its lease.
// next is when the earliest of the others wants it, 0 for none.
func (h *Holdings) ToRenew(connected map[string]struct{}, nowMillis int64) (due map[uint32][]RenewRequest, next int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, x := range h.mu.byTask.all() {
		if _, ok := connected[x.agent]; !ok {
			continue
		}
		if x.renewAt <= nowMillis {
			if due == nil {
				due = map[uint32][]RenewRequest{}
			}
			due[id.Shard()] = append(due[id.Shard()], RenewRequest{ID: id, Agent: x.agent, Epoch: x.epoch, Verb: "renew"})
			x.renewAt = nowMillis + max(x.leaseMillis/renewParts, MinRenewMillis)
		}
		if next == 0 || x.renewAt < next {
			next = x.renewAt
		}
	}
	return due, next
}

// SetAside keeps room for up to want tasks of an agent that may hold limit
// at once, and returns for how many: lease calls that run at the same time do
// not fill the same place twice. release gives it back, when what was leased
// has been added.
func (h *Holdings) SetAside(agent string, want, limit int) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	room := max(0, min(want, limit-h.held(agent)-h.mu.aside[agent]))
	if room > 0 {
		h.mu.aside[agent] += room
	}
	return room
}

// Release gives back room that SetAside kept.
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

// signal rouses who waits for room of an agent's. Call with the lock held.
func (h *Holdings) signal(agent string) {
	if ch := h.mu.freed[agent]; ch != nil {
		close(ch)
		delete(h.mu.freed, agent)
	}
}

// letGo is closed when the agent's next held task, or room set aside, is let go.
func (h *Holdings) letGo(agent string) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	ch := h.mu.freed[agent]
	if ch == nil {
		ch = make(chan struct{})
		h.mu.freed[agent] = ch
	}
	return ch
}

// less counts one task less for its agent. Call with the lock held.
func (h *Holdings) less(x *hold) {
	h.signal(x.agent)
	if of := h.mu.byCap[x.agent]; of != nil {
		if of[x.capability]--; of[x.capability] <= 0 {
			delete(of, x.capability)
		}
		h.mu.uses[x.agent].wake()
	}
	by := x.by
	if by.held--; x.begun {
		by.begun--
	}
	if by.held == 0 {
		delete(h.mu.agents, by.agent)
		h.mu.last = nil
	}
	h.rest(by)
}

// Drop forgets a task held at epoch or before.
func (h *Holdings) Drop(id ledger.TaskID, epoch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of(id); x != nil && x.epoch <= epoch {
		h.forget(id, x)
	}
}

// DropAgent forgets everything an agent held.
func (h *Holdings) DropAgent(agent string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var all []ledger.TaskID
	for id, x := range h.mu.byTask.all() {
		if x.agent == agent {
			all = append(all, id)
		}
	}
	for _, id := range all {
		h.forget(id, h.of(id))
	}
}

// Count is how many tasks an agent holds through this node.
func (h *Holdings) Count(agent string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.held(agent)
}

// Revoked is a held task that ended, or went on, without its holder.
type Revoked struct {
	ID     ledger.TaskID
	Agent  string
	Epoch  uint64
	Reason string
}

// Applied drops what events say is over and returns what was taken from its
// holder.
func (h *Holdings) Applied(events []ledger.Event) (gone []Revoked) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.byTask.count+len(h.mu.witnessed) == 0 {
		return nil
	}
	for i := range events {
		e := &events[i]
		if len(h.mu.witnessed) > 0 {
			h.outlived(e)
		}
		if e.From == 0 { // it was created: nobody holds it yet
			continue
		}
		x := h.of(e.ID)
		if x == nil || !e.State.Terminal() && (e.Epoch < x.epoch || e.State == ledger.StateRunning && e.Epoch == x.epoch) {
			continue
		}
		h.forget(e.ID, x)
		if e.Epoch == x.epoch && e.Agent == x.agent && e.Settled {
			continue // the holder ended it
		}
		reason := e.State.String()
		if !e.State.Terminal() && e.State != ledger.StateUnknown {
			reason = "stale_lease"
		}
		if h := e.Handoff; h != nil && h.State == ledger.HandoffAccepted {
			reason = "handed_over"
		}
		gone = append(gone, Revoked{ID: e.ID, Agent: x.agent, Epoch: x.epoch, Reason: reason})
	}
	return gone
}
