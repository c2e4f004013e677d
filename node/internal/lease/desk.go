package lease

import (
	"cmp"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// Desk is the volatile side of one task shard, alive while this node leads it:
// which tasks are open, who holds a lease on which, and when something is due.
// The ledger never learns of an assignment before the task ends, so a desk is
// lost with its leader; the next one rebuilds it from the replicated state and
// from what the nodes say their agents hold ([desk.open]).
//
// Leases of exactly_once and self-leased tasks are in the log: the desk learns
// of them from events, and only watches when they end.
//
// Epochs: raft term << EpochTermShift | a counter per task within the term. A
// later term's epochs are above every earlier one's, and within the term the
// desk is alone, so they increase strictly per task.
type Desk struct {
	shard uint32
	push  func([]Ready) // hands ready tasks to the scheduler, keeps nothing of the list; called without the lock
	out   []Ready       // applied's, used again
	Now   func() int64  // for leases that are in the log
	// offset is how far the ledger's time is ahead of now. Leases are by now, what
	// the ledger says of a task (delay, deadline) by its own.
	Offset  func() int64
	Why     func(capability, agent string) *Choice // called with the lock held
	Class   func(*ledger.Brief) string             // the capability that the scheduler goes by; called with the lock held
	CanPin  atomic.Bool                            // the shard has ledger format 3
	Retried atomic.Int32                           // slots with failed attempts, so that leasing others costs nothing more (retries.go)
	counted counted

	mu struct {
		sync.Mutex
		term     uint64  // 0: this node does not lead the shard
		fresh    bool    // leases may be given on what came in this term: nobody can hold it
		opened   bool    // and on the rest: the nodes have reported what they hold
		slots    []*slot // pieces of chunks: growing copies pointers, not tasks
		chunk    []slot  // of slots: the rest of the last chunk
		free     []uint32
		byID     idTable[uint32] // slot + 1
		wheel    wheel
		leased   int
		queued   uint64 // counts what the scheduler was told of
		holders  map[string]*hands
		prune    int                      // of holders: at so many, those with nothing are forgotten
		lastSeen map[ledger.TaskID]uint64 // epochs of leases cut off by cancel or time-out, should the task be retried
	}
}

// EpochTermShift is where an epoch's term begins.
const EpochTermShift = ledger.EpochTermShift

// handleBits of a scheduler handle: shard, generation, slot.
const (
	handleSlotBits  = 32
	handleGenBits   = 20
	handleShardBits = 12
)

// Ready is one task for the scheduler.
type Ready struct {
	Handle     sched.Handle
	Fleet      string
	Capability string
	Band       sched.Band
	Millis     int64
}

// slot is one open task.
type slot struct {
	gen     uint32
	brief   ledger.Brief
	epoch   uint64  // the newest lease's
	last    string  // the agent it was given to
	old     bool    // open since before the term: an earlier leader may have leased it
	lease   lease   // agent == "" when nobody holds it
	ending  bool    // a completion is on its way through the log: hands off
	nextTry int64   // do not propose what is due again before
	leasing bool    // a lease is on its way through the log
	why     *Choice // of the newest lease's agent; nil: not known
	raised  uint8   // by so many bands, since its deadline is near
	shelved bool    // refused to who asked: offered again at nextTry
	queued  uint64  // its turn among what the scheduler was told of
	tried   *tried  // nil: no attempt failed in this term
	inHands         // who holds it, or is about to
}

// lease is who works on a task and until when.
type lease struct {
	Agent     string
	node      uint64 // the raft ID of the node the agent is connected to
	Epoch     uint64
	Expires   int64 // ms
	Assigned  int64
	Started   int64  // 0: assigned, not yet started
	confirmed bool   // its node said that it arrived
	confirmBy int64  // or is asked
	theft     *Theft // nil: it was not stolen
	Progress  []byte

	hold    int64 // longest duration that the holder requested, if longer than the task's
	began   int64 // first start report; 0: none
	pinAt   int64 // when to propose a pin; 0: the log is up to date
	pinSent bool  // the log may have a pin
}

// Timings of the desk, in milliseconds.
const (
	confirmMillis  = 5_000 // a node is asked about a lease it did not confirm
	ProposeAgainMs = 2_000 // what is due and was proposed is not proposed again before
	leaseSlackMs   = 200   // an expiry is proposed this much late, so that a renewal in flight wins
)

// NewDesk is the desk of a shard; push takes what becomes ready.
func NewDesk(shard uint32, push func([]Ready)) *Desk {
	d := &Desk{shard: shard, push: push, Now: func() int64 { return 0 }, Why: func(string, string) *Choice { return nil }, Offset: func() int64 { return 0 },
		Class: func(b *ledger.Brief) string { return b.Capability }}
	d.mu.holders = map[string]*hands{}
	d.mu.lastSeen = map[ledger.TaskID]uint64{}
	return d
}

func (d *Desk) handle(i, gen uint32) sched.Handle {
	return sched.Handle(uint64(d.shard)<<(handleSlotBits+handleGenBits) |
		uint64(gen&(1<<handleGenBits-1))<<handleSlotBits | uint64(i))
}

// HandleShard is the shard a handle belongs to.
func HandleShard(h sched.Handle) uint32 { return uint32(h >> (handleSlotBits + handleGenBits)) }

// Lead takes the desk up for a term, closed: tasks are known but no lease is
// given until open. It runs on the shard's goroutine, after everything
// committed before the term was applied.
func (d *Desk) Lead(term uint64, live func(func(ledger.Brief) bool)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.clear()
	d.mu.term = term
	live(func(b ledger.Brief) bool {
		i := d.put(&b)
		d.mu.slots[i].old = true
		if !d.watch(i) {
			d.rearm(i)
		}
		return true
	})
}

// Follow puts the desk down.
func (d *Desk) Follow() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.clear()
}

func (d *Desk) clear() {
	m := &d.mu
	m.term, m.fresh, m.opened, m.leased = 0, false, false, 0
	m.wheel.reset()
	m.free = m.free[:0]
	for i := range m.slots {
		*m.slots[i] = slot{gen: m.slots[i].gen + 1} // handles still queued are stale now
		m.free = append(m.free, uint32(i))
	}
	m.byID.clear()
	d.Retried.Store(0)
	clear(m.lastSeen)
	clear(m.holders)
}

// Report is a lease that a node says one of its agents holds.
type Report struct {
	ID    ledger.TaskID
	Agent string
	Node  uint64
	Epoch uint64
	Theft *Theft
	Hold  int64 // for how long the agent was told that it has the task; 0: as long as the task says
}

// Begin lets the desk give leases on tasks that came in its own term; those
// from before wait for open.
func (d *Desk) Begin(term uint64) {
	d.mu.Lock()
	if d.mu.term != term || d.mu.opened || d.mu.fresh {
		d.mu.Unlock()
		return
	}
	d.mu.fresh = true
	out := d.unleased(func(s *slot) bool { return !s.old })
	d.mu.Unlock()
	d.push(out)
}

// Open ends a leader change: leases reported by the nodes stand again, every
// other ready task goes to the scheduler. A report of an epoch this term could
// have given is made up. Nothing happens if term is over.
func (d *Desk) Open(term uint64, reports []Report, nowMillis int64) {
	d.mu.Lock()
	if d.mu.term != term || d.mu.opened {
		d.mu.Unlock()
		return
	}
	d.mu.opened = true
	for _, r := range reports {
		if r.Epoch>>EpochTermShift < term {
			d.restore(r, nowMillis)
		}
	}
	out := d.unleased(func(s *slot) bool { return s.old || !d.mu.fresh })
	d.mu.Unlock()
	d.push(out)
}

// Late restores leases that were reported after open, of tasks that nobody was
// given since.
func (d *Desk) Late(term uint64, reports []Report, nowMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.term != term {
		return
	}
	for _, r := range reports {
		if i, ok := d.find(r.ID); ok && r.Epoch>>EpochTermShift < term {
			if s := d.mu.slots[i]; s.old && s.lease.Agent == "" && !s.leasing && r.Epoch >= s.epoch {
				if d.restore(r, nowMillis); s.lease.Agent != "" {
					s.gen++ // its queued handle is stale
				}
			}
		}
	}
}

// unleased lists the ready tasks that nobody holds, if which says so. Call with
// the lock held.
func (d *Desk) unleased(which func(*slot) bool) (out []Ready) {
	for i := range d.mu.slots {
		s := d.mu.slots[i]
		if s.brief.State == ledger.StateReady && s.lease.Agent == "" && !s.brief.ID.IsZero() && !s.brief.Self && which(s) {
			out = append(out, d.ready(uint32(i)))
		}
	}
	return out
}

// restore puts a reported lease back, unless the task moved on.
func (d *Desk) restore(r Report, nowMillis int64) {
	i, ok := d.find(r.ID)
	if !ok {
		return
	}
	s := d.mu.slots[i]
	if s.brief.State != ledger.StateReady || r.Epoch <= s.brief.Epoch || r.Epoch < s.lease.Epoch {
		return
	}
	l := &s.lease
	if l.Agent == "" {
		d.mu.leased++
	}
	if l.Agent != r.Agent || l.Epoch != r.Epoch {
		s.epoch, s.last = max(s.epoch, r.Epoch), r.Agent
		*l = lease{Agent: r.Agent, Epoch: r.Epoch, Assigned: nowMillis, confirmed: true, pinAt: nowMillis}
		d.hand(i, r.Agent)
	}
	l.node, l.theft = cmp.Or(r.Node, l.node), cmp.Or(r.Theft, l.theft)
	l.Expires = max(l.Expires, nowMillis+max(s.brief.LeaseMillis, r.Hold))
	s.extend(r.Hold, nowMillis)
	d.rearm(i)
}

// extend records a lease duration that exceeds the task's, and schedules a pin for it.
func (s *slot) extend(holdMillis, nowMillis int64) {
	if holdMillis > max(s.brief.LeaseMillis, s.lease.hold) {
		s.lease.hold, s.lease.pinAt = holdMillis, nowMillis
	}
}

func (d *Desk) ready(i uint32) Ready {
	s := d.mu.slots[i]
	b := &s.brief
	if b.DeadlineMillis > 0 {
		s.raised = max(s.raised, raises(b, d.Now()+d.Offset()))
		d.rearm(i)
	}
	d.mu.queued++
	s.queued = d.mu.queued
	return Ready{Handle: d.handle(i, s.gen), Fleet: b.Fleet, Capability: d.Class(b), Band: s.band(), Millis: b.ReadyMillis}
}

// put makes or refreshes the slot of an open task. What is due is the caller's to
// set (rearm), when the slot says all it should.
func (d *Desk) put(b *ledger.Brief) uint32 {
	m := &d.mu
	at := m.byID.put(&b.ID)
	i := *at - 1
	if *at == 0 {
		if n := len(m.free); n > 0 {
			i, m.free = m.free[n-1], m.free[:n-1]
		} else {
			i = uint32(len(m.slots))
			m.slots = append(m.slots, d.slot())
		}
		*at = i + 1
		m.slots[i].epoch = b.Epoch
		if e, ok := m.lastSeen[b.ID]; ok {
			m.slots[i].epoch = max(e, b.Epoch)
			delete(m.lastSeen, b.ID)
		}
	}
	m.slots[i].brief = *b
	return i
}

const slotChunk = 256

// slot is a fresh one.
func (d *Desk) slot() *slot {
	if len(d.mu.chunk) == 0 {
		d.mu.chunk = make([]slot, slotChunk)
	}
	s := &d.mu.chunk[0]
	d.mu.chunk = d.mu.chunk[1:]
	return s
}

// drop forgets an ended task.
func (d *Desk) drop(i uint32) {
	m := &d.mu
	s := m.slots[i]
	if s.lease.Agent != "" {
		m.leased--
	}
	d.unhand(i)
	if s.tried != nil {
		d.Retried.Add(-1)
	}
	m.byID.remove(&s.brief.ID)
	m.wheel.disarm(i)
	*s = slot{gen: s.gen + 1}
	m.free = append(m.free, i)
}

// Applied follows the ledger: events come in log order from the shard's
// goroutine.
func (d *Desk) Applied(events []ledger.Event) {
	d.mu.Lock()
	if d.mu.term == 0 {
		d.mu.Unlock()
		return
	}
	out := d.out[:0]
	for k := range events {
		e := &events[k]
		if e.State.Terminal() {
			if i, ok := d.find(e.ID); ok {
				if s := d.mu.slots[i]; s.epoch > e.Epoch {
					d.mu.lastSeen[e.ID] = s.epoch
				}
				d.drop(i)
			}
			continue
		}
		i := d.put(&e.Brief)
		s := d.mu.slots[i]
		if e.Consent && !s.waits() { // who has it keeps it
			continue
		}
		var was lease
		if e.Handoff != nil {
			was = s.lease
		}
		if s.lease.Agent != "" { // the attempt it stood for has ended
			d.mu.leased--
			s.lease = lease{}
		}
		d.unhand(i)
		if e.Agent != "" && e.Attempts > 0 && (e.Handoff == nil || e.State != ledger.StateRunning) {
			d.failedBy(s, e.Agent)
		}
		s.gen++ // a handle from an earlier turn is stale
		s.ending, s.nextTry, s.leasing, s.shelved, s.raised = false, 0, false, false, 0
		if !d.watch(i) {
			d.rearm(i)
		} else if e.Handoff != nil && was.Epoch == s.lease.Epoch && was.Agent == s.lease.Agent {
			s.lease = was // an offer, or an answer to one, changes nothing about the sender's
			d.rearm(i)
		}
		if e.State == ledger.StateReady && (d.mu.opened || d.mu.fresh) && !e.Self {
			out = append(out, d.ready(i))
		}
	}
	d.mu.Unlock()
	if d.out = out; len(out) > 0 {
		d.push(out)
	}
}

// watch enters the lease that the log has on a task; false: it has none.
func (d *Desk) watch(i uint32) bool {
	s := d.mu.slots[i]
	b := &s.brief
	if b.State != ledger.StateRunning || b.Holder == "" {
		return false
	}
	now := d.Now()
	s.epoch, s.last = b.Epoch, b.Holder
	s.lease = lease{Agent: b.Holder, Epoch: b.Epoch, Assigned: now, Started: now, confirmed: true, Expires: now + b.LeaseMillis}
	d.hand(i, b.Holder)
	d.mu.leased++
	d.rearm(i)
	return true
}

// Unlease takes a task back whose lease the log refused: it is offered again,
// after a while, since the same agent may be the next to ask.
func (d *Desk) Unlease(id ledger.TaskID, nowMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && d.mu.slots[i].leasing {
		s := d.mu.slots[i]
		s.leasing, s.shelved, s.nextTry = false, true, nowMillis+ProposeAgainMs/4
		d.unhand(i)
		s.gen++
		d.rearm(i)
	}
}

// Refused takes a task back that was about to be leased to one who may not have
// it; the caller finds another for it, or shelves it. False: it moved on.
func (d *Desk) Refused(id ledger.TaskID) (r Ready, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.find(id)
	if !ok || !d.mu.slots[i].leasing {
		return Ready{}, false
	}
	d.mu.slots[i].leasing = false
	d.unhand(i)
	d.mu.slots[i].gen++
	return d.ready(i), true
}

// Shelve offers a ready task again at a time, instead of now.
func (d *Desk) Shelve(h sched.Handle, atMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.slotOf(h); ok && d.mu.slots[i].lease.Agent == "" {
		s := d.mu.slots[i]
		s.shelved, s.nextTry = true, atMillis
		s.gen++
		d.rearm(i)
	}
}

// find is the slot of an open task. Call with the lock held.
func (d *Desk) find(id ledger.TaskID) (uint32, bool) {
	if i := d.mu.byID.find(&id); i != nil {
		return *i - 1, true
	}
	return 0, false
}

// slotOf finds what a handle stands for, if it still does.
func (d *Desk) slotOf(h sched.Handle) (uint32, bool) {
	i, gen := uint32(h), uint32(h>>handleSlotBits)&(1<<handleGenBits-1)
	if int(i) >= len(d.mu.slots) || d.mu.slots[i].gen&(1<<handleGenBits-1) != gen {
		return 0, false
	}
	return i, true
}
