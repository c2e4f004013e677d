package lease

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/sched"
)

// Table is the in-memory lease table of one task shard, active while this node leads the shard. It tracks
// open tasks, their leases and their timers. Assignments are not written to the log, so the table is lost on
// failover. The next leader rebuilds it from the replicated state and from the leases that nodes report
// ([Table.Open]).
//
// Leases of exactly_once and self-leased tasks are in the log. The table learns of them from events and only
// tracks their expiry.
//
// An epoch has the raft term in its high bits (from EpochTermShift up) and a per-task counter in its low
// bits. Later terms have higher epochs and each term has one leader, so a task's epochs increase strictly.
type Table struct {
	shard    uint32
	schedule func([]Ready) // queues ready tasks; must not retain the slice; called without the lock
	out      []Ready       // buffer reused by Applied
	Now      func() int64  // clock for leases that are in the log
	// Offset returns how far ledger time is ahead of local time. Leases use local time; task delays
	// and deadlines use ledger time.
	Offset  func() int64
	Why     func(capability, agent string) *Choice // explains the choice of an agent; called with the lock held
	Class   func(*task.Brief) string               // returns a task's scheduling class; called with the lock held
	Scoped  func(*task.Brief) string               // returns a task's capability with its fleet's scope, for Why
	classes atomic.Uint32                          // number of calls of Reclassify
	CanPin  atomic.Bool                            // true once the shard has ledger format 3, which pins require
	Retried atomic.Int32                           // number of slots with failed attempts; if 0, retries.go takes a fast path
	// CanMarkExpiry is true once the shard has ledger format 8, in which a returned lease can still get its result.
	CanMarkExpiry atomic.Bool
	// Preferring is the number of slots with a Preference; if 0, leases skip the affinity checks.
	Preferring atomic.Int32
	// Unpacked is the number of waiting tasks above which the table packs slots; see table_packed.go.
	Unpacked int
	counted  countCache
	yield    func() // called without the lock, between the steps of a pass over the backlog
	// These equal the constants of their names, except after Lower.
	stepSlots  int
	arraySlots uint32
	// Takeovers is shared by the tables that feed one scheduler.
	Takeovers *Takeovers
	ordered   atomic.Bool // entries must pass through Takeovers, whose lock guards the writes
	// requeueing is held while a backlog is queued, because interleaved passes would lose its order. Acquire it before mu.
	requeueing sync.Mutex

	mu struct {
		sync.Mutex
		term       uint64 // 0: this node does not lead the shard
		fresh      bool   // tasks created in this term may be leased
		opened     bool   // recovery is complete, so all tasks may be leased
		suspects   int    // inherited tasks without attempts that [Table.PinIfInherited] has seen in this term
		slotCount  int
		slots      []*slot          // the first arraySlots; nil: packed. See table_slots.go
		overflow   map[uint32]*slot // the later slots that are not packed
		packed     packedSlots
		unloaded   Backlog    // tasks that have no slot yet, or nil; see table_takeover.go
		unsurveyed surveyable // the backlog until its survey begins, or nil
		fewReady   bool       // the survey found at most stepSlots ready tasks
		firstGen   uint32     // generation of a new slot; above those of earlier terms
		free       []uint32
		byID       idTable[uint32] // each task's slot index + 1, until its slot is first packed
		wheel      wheel
		unarmed    int // RearmAll has yet to visit the slots below this index
		suspended  suspended
		waits      waits
		ration     ration
		leased     int
		queued     uint64 // sequence number of the last task queued
		holders    holderIndex
		actors     holderIndex                  // holders of self-declared actions
		lastSeen   map[ledger.TaskID]uint64     // last epochs of cancelled or timed-out tasks, kept for retries
		lost       map[ledger.TaskID]lostLeases // see undelivered.go
	}
}

// EpochTermShift is the bit offset of the raft term in an epoch.
const EpochTermShift = task.EpochTermShift

// Field widths of a scheduler handle: shard, generation, slot.
const (
	handleSlotBits  = 32
	handleGenBits   = 20
	handleShardBits = 12
)

// Ready is a task to queue in the scheduler.
type Ready struct {
	Handle     sched.Handle
	Fleet      string
	Capability string
	Band       sched.Band
	Started    bool // it is a part of a workflow that has begun
	Requeued   bool // it is queued with its shard's whole backlog, so it may be older than the queued tasks
	First      bool // it is Requeued, and no earlier task of that backlog has the same queue
	inherited  bool // it is Requeued, as a part of the term's initial backlog
	Millis     int64
	Prefer     *Preference // nil unless the task has an affinity key or a parent

	taskCapability string // Brief.Capability; Capability is the scheduling class
}

// Position returns the task's place in the scheduler's order.
func (r *Ready) Position() sched.Position {
	return sched.Position{Band: r.Band, Started: r.Started, ReadyMillis: r.Millis}
}

// slot is one open task.
type slot struct {
	gen        uint32
	classes    uint32 // Table.classes when the task was queued
	brief      task.Brief
	epoch      uint64          // epoch of the latest lease
	last       string          // holder of the latest lease
	old        bool            // the task predates this term, so an earlier leader may have leased it
	inherited  uint64          // the ledger's epoch when this term began
	lease      lease           // Agent is "" if the task is not leased
	ending     bool            // a completion is being committed; the lease must not change
	nextTry    int64           // earliest time to repeat a proposal
	leasing    bool            // a lease is being committed
	why        *Choice         // why the latest holder was chosen; nil: unknown
	raised     uint8           // number of priority bands that the task has gained as its deadline nears
	deferred   bool            // the task is kept out of the queue until nextTry; see also setAside
	queued     uint64          // sequence number in the scheduler's queue
	tried      *failedAttempts // nil: no attempt failed in this term
	affinity   *affinity       // nil: the task has no Preference, or was not queued yet
	wait       *wait           // nil: the task is not in a run of releases
	holderLink                 // current or pending holder
}

// lease records a task's holder and expiry.
type lease struct {
	Agent     string
	node      uint64 // the raft ID of the node the agent is connected to
	Epoch     uint64
	Expires   int64 // ms
	Assigned  int64
	Started   int64      // 0: assigned, not yet started
	confirmed bool       // the agent's node confirmed receipt
	confirmBy int64      // when to query the node if it has not confirmed
	stealInfo *StealInfo // nil: not stolen
	Progress  []byte

	hold      int64 // longest duration that the holder requested, if longer than the task's
	granted   int64 // local time of the grant that the log records; see attemptDeadline
	began     int64 // time of the first start report; 0 if there was none
	pinAt     int64 // when to propose a pin; 0: the log is up to date
	requeueAt int64 // see Table.DelayReturn
	pinSent   bool  // a pin was proposed, so the log may contain it
	wrote     bool  // see Table.Wrote
	// unproven marks a reported lease that an unwritten release may have ended. Until it is renewed, it uses no attempt.
	unproven bool
	// doubted marks a lease that may not have reached its agent; see undelivered.go.
	doubted bool
	// expiring marks a lease whose expiry has been proposed. The log knows no renewals, so a later one could not stop it.
	expiring bool
}

// Lease table timings, in milliseconds.
const (
	confirmMillis  = 5_000 // delay before a node is queried about an unconfirmed lease
	ProposeAgainMs = 2_000 // minimum interval between repeated proposals
	leaseSlackMs   = 200   // delays an expiry so that a renewal in flight wins
)

// NewTable returns the lease table for a shard. The table calls push with tasks as they become ready.
func NewTable(shard uint32, push func([]Ready)) *Table {
	d := &Table{shard: shard, schedule: push, Takeovers: new(Takeovers), Now: func() int64 { return 0 }, Why: func(string, string) *Choice { return nil }, Offset: func() int64 { return 0 },
		Class: func(b *task.Brief) string { return b.Capability }}
	d.Scoped, d.Unpacked = d.Class, defaultUnpacked
	d.stepSlots, d.arraySlots = stepSlots, arraySlots
	d.yield = runtime.Gosched
	d.mu.lastSeen = map[ledger.TaskID]uint64{}
	d.mu.lost = map[ledger.TaskID]lostLeases{}
	return d
}

// Lower applies a simulation's thresholds to a new table.
func (d *Table) Lower(thresholds map[string]int) {
	d.stepSlots = cmp.Or(thresholds["stepSlots"], stepSlots)
	d.arraySlots = uint32(cmp.Or(thresholds["arraySlots"], arraySlots))
	d.mu.wheel.fewLinks = uint32(thresholds["linkedSlots"])
	d.mu.packed.compressAll = thresholds["plainSlots"] != 0 // rounded down to whole chunks
}

func (d *Table) handle(i, gen uint32) sched.Handle {
	return sched.Handle(uint64(d.shard)<<(handleSlotBits+handleGenBits) |
		uint64(gen&(1<<handleGenBits-1))<<handleSlotBits | uint64(i))
}

// HandleShard returns the shard of a handle.
func HandleShard(h sched.Handle) uint32 { return uint32(h >> (handleSlotBits + handleGenBits)) }

// Follow clears the table when this node loses leadership.
func (d *Table) Follow() {
	defer d.Takeovers.End(d.shard, d.LeaderTerm())
	d.mu.Lock()
	defer d.mu.Unlock()
	d.clear()
}

func (d *Table) clear() {
	m := &d.mu
	m.term, m.fresh, m.opened, m.leased = 0, false, false, 0
	m.wheel.reset()
	m.suspended = suspended{}
	m.waits.groups = map[groupKey]*waitGroup{}
	m.waits.backedOff = map[*waitGroup]struct{}{}
	m.waits.takePins()
	m.waits.lined = map[*waitGroup]struct{}{}
	clear(m.ration.lines[:])
	lastGen := max(m.firstGen, m.packed.maxGen)
	for _, s := range slices.AppendSeq(m.slots, maps.Values(m.overflow)) {
		if s != nil {
			d.forgetAffinity(s)
			lastGen = max(lastGen, s.gen)
		}
	}
	for _, h := range m.packed.history {
		d.forgetAffinity(&slot{affinity: h.affinity})
	}
	if len(m.slots) > 0 {
		m.firstGen = lastGen + 1 // makes the existing scheduler entries stale
	}
	m.unloaded = nil
	m.unsurveyed = nil
	m.fewReady = false
	m.overflow = nil
	m.slotCount = 0
	m.slots, m.free, m.packed = nil, nil, packedSlots{compressAll: m.packed.compressAll}
	m.byID.clear()
	d.Retried.Store(0)
	clear(m.lastSeen)
	clear(m.lost)
	clear(m.holders.of)
	clear(m.actors.of)
}

// Report describes a lease that a node's agent holds. New leaders use it for recovery.
type Report struct {
	ID    ledger.TaskID
	Agent string
	Node  uint64
	Epoch uint64
	Theft *StealInfo
	Hold  int64 // lease duration promised to the agent, in ms; 0: the task's default
}

// Begin enables leases on tasks created in this term, unless they would overtake a large backlog; see [Takeovers].
// Older tasks wait for [Table.Open].
func (d *Table) Begin(term uint64) {
	d.queueBacklog(func() slotFilter {
		if d.mu.term != term || d.mu.opened || d.mu.fresh {
			return nil
		}
		d.mu.fresh = true
		return func(old bool) bool { return !old }
	})
}

// Open completes a failover. It restores the reported leases and queues all other ready tasks.
// Reports with an epoch of this term or later are invalid and ignored. Open does nothing if the
// term has ended.
func (d *Table) Open(term uint64, reports []Report, nowMillis int64) {
	defer d.Takeovers.End(d.shard, term)
	d.queueBacklog(func() slotFilter {
		if d.mu.term != term || d.mu.opened {
			return nil
		}
		d.mu.opened = true
		d.mu.suspects = 0
		for _, r := range reports {
			if r.Epoch>>EpochTermShift < term {
				d.restore(r, nowMillis)
			}
		}
		if !d.loadAll() {
			return nil
		}
		return func(old bool) bool { return old || !d.mu.fresh }
	})
}

// RestoreLate restores leases reported after [Table.Open], unless their tasks were leased again in the
// meantime.
func (d *Table) RestoreLate(term uint64, reports []Report, nowMillis int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.term != term {
		return
	}
	for _, r := range reports {
		if i, ok := d.find(r.ID); ok && r.Epoch>>EpochTermShift < term {
			if s := d.slot(i); s.lease.doubted && s.lease.Epoch == r.Epoch {
				d.restore(r, nowMillis)
			} else if s.old && s.lease.Agent == "" && !s.leasing && r.Epoch >= s.epoch {
				if d.restore(r, nowMillis); s.lease.Agent != "" {
					s.gen++ // makes the task's existing scheduler entry stale
				}
			}
		}
	}
}

// restore reinstates a reported lease, unless the task has a newer epoch or is no longer ready.
func (d *Table) restore(r Report, nowMillis int64) {
	i, ok := d.find(r.ID)
	if !ok {
		return
	}
	s := d.slot(i)
	if s.lease.doubted && s.lease.Agent == r.Agent && s.lease.Epoch == r.Epoch {
		s.lease.setDelivered()
		d.rearm(i)
	}
	if s.brief.State != ledger.StateReady || r.Epoch <= s.brief.Epoch || r.Epoch < s.lease.Epoch {
		return
	}
	if s.wait != nil && r.Epoch <= s.wait.Epoch {
		return
	}
	l := &s.lease
	if l.Agent == "" {
		d.mu.leased++
	}
	if l.Agent != r.Agent || l.Epoch != r.Epoch {
		s.epoch, s.last = max(s.epoch, r.Epoch), r.Agent
		*l = lease{Agent: r.Agent, Epoch: r.Epoch, Assigned: nowMillis, confirmed: true, pinAt: nowMillis}
		d.linkHolder(i, r.Agent)
		if s.wait != nil {
			s.deferred = false
			s.nextTry = 0
			l.unproven = true
			l.pinAt = 0
		}
	}
	l.node, l.stealInfo = cmp.Or(r.Node, l.node), cmp.Or(r.Theft, l.stealInfo)
	l.Expires = max(l.Expires, nowMillis+max(s.brief.LeaseMillis, r.Hold))
	s.extend(r.Hold, nowMillis)
	d.rearm(i)
}

// extend records a lease duration that exceeds the task's default, and schedules a pin to write it to the log.
func (s *slot) extend(holdMillis, nowMillis int64) {
	if holdMillis > max(s.brief.LeaseMillis, s.lease.hold) {
		s.lease.hold, s.lease.pinAt = holdMillis, nowMillis
	}
}

func (d *Table) ready(i uint32) Ready {
	s := d.slot(i)
	b := &s.brief
	if b.DeadlineMillis > 0 {
		s.raised = max(s.raised, raises(b, d.Now()+d.Offset()))
		d.rearm(i)
	}
	if now := d.classes.Load(); s.classes != now { // must be read before the class
		s.classes = now
		s.gen++
	}
	d.mu.queued++
	s.queued = d.mu.queued
	r := Ready{Handle: d.handle(i, s.gen), Fleet: b.Fleet, Capability: d.Class(b), Band: s.band(), Started: s.started(), Millis: b.ReadyMillis}
	r.taskCapability = b.Capability
	if b.Affinity != "" || !b.Parent.IsZero() {
		r.Prefer = d.prefer(s)
	}
	return r
}

// put creates or updates the slot of an open task. The caller must rearm the slot's timer after its
// own changes.
func (d *Table) put(b *task.Brief) uint32 {
	m := &d.mu
	if i, ok := m.packed.find(&b.ID); ok {
		d.unpack(i)
		d.slot(i).brief = *b
		return i
	}
	at := m.byID.put(&b.ID)
	i := *at - 1
	if *at == 0 {
		if n := len(m.free); n > 0 {
			i, m.free = m.free[n-1], m.free[:n-1]
		} else {
			i = d.addSlot()
			d.setSlot(i, m.packed.newSlot())
			*d.slot(i) = slot{gen: m.firstGen}
		}
		d.unpack(i)
		*at = i + 1
		d.slot(i).epoch = b.Epoch
		if e, ok := m.lastSeen[b.ID]; ok {
			d.slot(i).epoch = max(e, b.Epoch)
			delete(m.lastSeen, b.ID)
		}
	}
	d.unpack(i)
	d.slot(i).brief = *b
	return i
}

// drop removes a finished or suspended task.
func (d *Table) drop(i uint32) {
	m := &d.mu
	s := d.slot(i)
	if s.lease.Agent != "" {
		m.leased--
	}
	d.unlinkHolder(i)
	if s.tried != nil {
		d.Retried.Add(-1)
	}
	d.forgetAffinity(s)
	m.byID.remove(&s.brief.ID)
	delete(m.lost, s.brief.ID)
	m.wheel.disarm(i)
	*s = slot{gen: s.gen + 1}
	if d.wasPacked(i) {
		d.dropPacked(i)
	}
	m.free = append(m.free, i)
}

// Applied updates the table from ledger events. The shard's goroutine calls it in log order.
func (d *Table) Applied(events []task.Event) {
	d.mu.Lock()
	if d.mu.term == 0 {
		d.mu.Unlock()
		return
	}
	out := d.out[:0]
	for k := range events {
		e := &events[k]
		d.loadTask(&e.ID)
		if len(d.mu.waits.groups) > 0 && e.From != 0 {
			out = d.waitApplied(e, out)
		}
		if e.State.Terminal() {
			d.mu.ration.earn(creditsPerFinish)
		}
		if d.mu.suspended.update(&e.Brief); e.State.Terminal() || e.Suspended {
			if i, ok := d.find(e.ID); ok {
				if s := d.slot(i); s.epoch > e.Epoch {
					d.mu.lastSeen[e.ID] = s.epoch
				}
				d.drop(i)
			}
			continue
		}
		i := d.put(&e.Brief)
		s := d.slot(i)
		if e.Consent && !s.waits() { // the holder keeps its lease
			d.packLater(i)
			continue
		}
		var was lease
		keeps := e.Handoff != nil || s.lease.Delegated() || s.lease.expiring
		if keeps {
			was = s.lease
		}
		if s.affinity != nil && s.lease.began != 0 { // the agent has served the task's key
			s.affinity.undo = nil
		}
		requeueAt := s.lease.requeueAt
		if s.lease.Agent != "" { // the lease's attempt has ended
			d.mu.leased--
			s.lease = lease{}
		}
		d.unlinkHolder(i)
		if e.Agent != "" && e.Attempts > 0 && (e.Handoff == nil || e.State != ledger.StateRunning) {
			d.failedBy(s, e.Agent)
		}
		s.gen++ // makes the task's earlier scheduler entries stale
		s.ending, s.nextTry, s.leasing, s.deferred, s.raised = false, 0, false, false, 0
		if requeueAt > 0 && e.State == ledger.StateReady {
			s.deferred, s.nextTry = true, requeueAt
		}
		if !d.watch(i) {
			d.rearm(i)
		} else if keeps && was.Epoch == s.lease.Epoch && was.Agent == s.lease.Agent {
			s.lease = was // handoff offers and replies leave the sender's lease unchanged
			d.rearm(i)
		}
		if e.State == ledger.StateReady && (d.mu.opened || d.mu.fresh) && !e.Self && !s.deferred {
			out = d.enqueueRationed(i, e, out)
		}
		d.packLater(i)
	}
	d.mu.Unlock()
	if d.out = out; len(out) > 0 {
		d.push(out)
	}
}

// watch starts tracking a task's lease if the lease is recorded in the log, and reports whether it is.
func (d *Table) watch(i uint32) bool {
	s := d.slot(i)
	b := &s.brief
	if b.State != ledger.StateRunning || b.Holder == "" {
		return false
	}
	now := d.Now()
	s.epoch, s.last = b.Epoch, b.Holder
	s.lease = lease{Agent: b.Holder, Epoch: b.Epoch, Assigned: now, Started: now, confirmed: true, Expires: now + b.LeaseMillis}
	if s.ordinary() { // the pin tells the next leader that the lease was delivered
		s.lease.pinAt = now + pinAfterMillis
	}
	d.linkHolder(i, b.Holder)
	d.mu.leased++
	d.rearm(i)
	return true
}

// find returns the slot index of an open task. Call with the lock held.
func (d *Table) find(id ledger.TaskID) (uint32, bool) {
	i, ok := d.indexOf(&id)
	if ok {
		d.borrow(i)
	}
	return i, ok
}

// indexOf is like find, but leaves the slot packed.
func (d *Table) indexOf(id *ledger.TaskID) (uint32, bool) {
	if i := d.mu.byID.find(id); i != nil {
		return *i - 1, true
	}
	d.loadTask(id)
	return d.mu.packed.find(id)
}

// slotOf returns the slot index of a handle, or false if the handle is stale.
func (d *Table) slotOf(h sched.Handle) (uint32, bool) {
	i, gen := uint32(h), uint32(h>>handleSlotBits)&(1<<handleGenBits-1)
	if int(i) >= d.mu.slotCount || d.generation(i)&(1<<handleGenBits-1) != gen {
		return 0, false
	}
	d.borrow(i)
	return i, true
}
