package route

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// TaskMachine is the raft state machine of a task shard. It guards the ledger with a lock for
// concurrent readers and publishes ledger events in log order.
type TaskMachine struct {
	Shard       uint32
	LeaseTable  *lease.Table
	Observers   []TaskObserver
	OutboxReady chan<- struct{}                 // signalled when cross-shard messages are pending
	OnLead      func(shard uint32, term uint64) // called when this node becomes leader, before the lease table opens
	OnFollow    func(shard uint32, leader uint64)
	Waits       prometheus.Observer // time that Apply waits for the lock
	Reserved    Reserved
	Inboxes     Inboxes
	Steps       TaskWatch // woken when a task's steps change or it finishes
	Keys        TaskWatch // by task.KeyHash; woken when a workflow's key changes
	Limits      LimitTimer
	Time        ShardTime

	MemoryBudget int64        // 0 if there is none
	MemoryFull   func() bool  // see Router.MemoryFull; may be nil
	MemoryShare  func() int64 // see Router.MemoryShare
	CacheBytes   int64        // see Settings.TaskCacheBytes

	Mu struct {
		sync.RWMutex
		Tasks    *task.Tasks
		progress chan struct{} // closed after the next entry is applied; nil if there are no waiters
	}
	broken bool         // Apply has panicked, so the state is partly updated; guarded by Mu
	events []task.Event // buffer reused by Apply
	lent   []*task.Room // buffers that hold the rows of the checkpoint being written
	held   atomic.Int64 // approximate bytes used by live tasks; written under Mu

	paged atomic.Int64  // approximate bytes used by the tasks that wait on disk; written under Mu
	need  atomic.Uint32 // a raftstore.Need; written under Mu

	unsavedStubs atomic.Bool // see task.Tasks.HasUnsavedStubs; written under Mu

	unwritten atomic.Int64 // bytes of payloads that await a checkpoint; written under Mu
	flooded   atomic.Bool  // see maxBacklogBytes; written under Mu
	written   Notifier     // signalled when unwritten falls or flooded ends
}

// taskBytes is the memory overhead of a live task in the ledger and scheduler, excluding its
// spec.
const taskBytes = 1 << 10

// cacheSharePart divides a shard's share of the memory budget into its largest cache, which counts towards the budget.
const cacheSharePart = 16

// sizeCache adapts the cache to the node's current number of shards. The caller must hold Mu.
func (m *TaskMachine) sizeCache() {
	m.Mu.Tasks.SetCacheBytes(min(m.CacheBytes, m.MemoryShare()/cacheSharePart))
}

// updateMemoryUsage updates the memory estimate and the limits' timer. The caller must hold Mu.
func (m *TaskMachine) updateMemoryUsage() {
	m.sizeCache()
	tasks, specs := m.Mu.Tasks.InMemory()
	_, reserved := m.Mu.Tasks.ReservationsEnd()
	_, mail := m.Mu.Tasks.MessagesEnd()
	paging := m.Mu.Tasks.Paging()
	m.paged.Store(paging.Bytes)
	m.held.Store(int64(tasks+reserved)*taskBytes + int64(specs+mail) + paging.Bytes + m.noteLimits())
	m.updateCheckpointNeed()
	if now := int64(m.Mu.Tasks.UnwrittenPayloadBytes()); now < m.unwritten.Swap(now) {
		m.written.Ring()
	}
}

var (
	_ raftstore.Machine = (*TaskMachine)(nil)
	_ raftstore.Summary = (*TaskMachine)(nil)
)

func (m *TaskMachine) Restore(_ raftstore.Reader, meta []byte) error {
	err := m.restore(meta)
	if err == nil {
		m.reloaded()
	}
	return err
}

// The ledger panics if it cannot read a row. Every call that may read one therefore releases Mu in a deferred call, or
// the failed node could not stop.

func (m *TaskMachine) restore(meta []byte) error {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.sizeCache()
	err := m.Mu.Tasks.Restore(meta)
	m.Time.loaded(m.Mu.Tasks.NowMillis(), m.Mu.Tasks.Format())
	m.noteInboxes()
	m.noteReserved(true)
	m.updateMemoryUsage()
	return err
}

func (m *TaskMachine) Apply(e raftstore.Entry) [][]byte {
	var outcomes [][]byte
	var arena []byte
	if e.Local {
		outcomes = make([][]byte, len(e.Commands))
		arena = make([]byte, 0, 64*len(e.Commands))
	}
	at := ledger.At{Index: e.Index, Term: e.Term, TimeMillis: e.TimeMillis}
	events := m.events[:0]
	m.readAheadToApply(e.Commands)
	m.lockToApply()
	m.broken = true
	defer func() {
		if m.broken {
			m.Mu.Unlock()
		}
	}()
	for i, c := range e.Commands {
		var o ledger.Outcome
		o, events = m.Mu.Tasks.Apply(at, c, events)
		if e.Local {
			start := len(arena)
			arena = o.Append(arena)
			outcomes[i] = arena[start:len(arena):len(arena)]
		}
	}
	m.Time.applied(&e, m.Mu.Tasks.NowMillis(), m.Mu.Tasks.Format())
	m.noteProgress()
	mail, reserved, told := m.hasOutbox(), m.noteReserved(false), m.noteInboxes()
	m.updateMemoryUsage()
	m.enablePins()
	stepChanges := m.Mu.Tasks.StepChanges() // only this goroutine changes it
	keyChanges := m.Mu.Tasks.KeyChanges()
	m.broken = false
	m.Mu.Unlock()
	for _, key := range keyChanges {
		m.Keys.Wake(key)
	}
	m.Steps.Applied(stepChanges, events)
	if reserved {
		m.notifyReserved()
	}
	if told != nil {
		m.Inboxes.Changed(m.Shard, told)
	}
	if mail {
		select {
		case m.OutboxReady <- struct{}{}:
		default:
		}
	}
	if len(events) > 0 {
		m.LeaseTable.Applied(events)
		for _, o := range m.Observers {
			o.TasksChanged(m.Shard, events)
		}
	}
	m.events = events
	return outcomes
}

// lockToApply locks Mu for the shard's goroutine and records the wait if the lock was contended.
// Holders typically need 10 to 60 µs, so it spins before blocking.
func (m *TaskMachine) lockToApply() {
	if m.Mu.TryLock() {
		return
	}
	began := time.Now()
	for waited, reads := time.Duration(0), 0; !m.Mu.TryLock(); {
		if waited > lockSpinTime || reads == readsForLock {
			m.Mu.Lock()
			break
		}
		for again := waited + time.Microsecond; waited < again && reads < readsForLock; reads++ {
			waited = time.Since(began)
		}
	}
	m.Waits.Observe(time.Since(began).Seconds())
}

// Goroutines other than the shard's poll Mu instead of queueing for it. An RWMutex hands ownership to a
// sleeping waiter, which on a busy machine may not run for 10 to 50 ms and stalls Apply meanwhile. A
// goroutine queues only after triesForLock failed attempts, so that overlapping readers cannot starve it.

// lockLowPriority locks Mu for low-priority work.
func (m *TaskMachine) lockLowPriority() {
	for n := 0; !m.Mu.TryLock(); n++ {
		if n == triesForLock {
			m.Mu.Lock()
			return
		}
		lockBackoff(n)
	}
}

// rlock read-locks Mu by polling.
func (m *TaskMachine) rlock() {
	for n := 0; !m.Mu.TryRLock(); n++ {
		if n == triesForLock {
			m.Mu.RLock()
			return
		}
		lockBackoff(n)
	}
}

// lockBackoff yields or sleeps after failed attempt n.
func lockBackoff(n int) {
	if n < yieldsForLock {
		runtime.Gosched()
		return
	}
	time.Sleep(pauseForLock)
}

const (
	lockSpinTime  = 250 * time.Microsecond
	readsForLock  = 1 << 15 // maximum clock reads per spin; needed in tests, where virtual time stands still during a spin
	yieldsForLock = 8
	pauseForLock  = 50 * time.Microsecond
	triesForLock  = 200 // at least 10 ms
)

// freezeStep is the number of tasks that a checkpoint encodes or releases per lock acquisition, about 60 µs
// of work. With larger steps, the goroutine is more often preempted while it holds the lock: at 512, a
// saturated node occasionally stalls Apply for 20 to 50 ms.
const freezeStep = 64

func (m *TaskMachine) Freeze() raftstore.Changes {
	m.lockToApply()
	defer m.Mu.Unlock()
	m.lent = nil // do not reuse the buffers of an unfinished checkpoint, which may still be in use
	defer m.updateCheckpointNeed()
	freed := m.Mu.Tasks.Unsaved().FreedBytes
	urgent, _ := m.backlogPressure()
	return raftstore.Changes{Urgent: urgent, Meta: m.Mu.Tasks.BeginFreeze(), Reclaim: m.Mu.Tasks.Reclaimable(), Purge: m.Mu.Tasks.Purgeable(), FreedBytes: freed, More: m.freezeSome, Durable: m.thawSome}
}

func (m *TaskMachine) freezeSome() (puts []raftstore.KV, deletes [][]byte, more bool) {
	room := freezeBuffers.Get().(*task.Room)
	m.lent = append(m.lent, room)
	m.lockLowPriority()
	defer m.Mu.Unlock()
	return m.Mu.Tasks.FreezeInto(room, freezeStep)
}

// freezeBuffers pools checkpoint row buffers, which would otherwise be a fifth of a saturated node's
// allocations.
var freezeBuffers = sync.Pool{New: func() any { return new(task.Room) }}

func (m *TaskMachine) thawSome() bool {
	for _, room := range m.lent {
		freezeBuffers.Put(room)
	}
	clear(m.lent)
	m.lent = m.lent[:0]
	m.lockLowPriority()
	defer m.Mu.Unlock()
	defer m.updateMemoryUsage()
	return m.Mu.Tasks.ThawSome(freezeStep)
}

func (m *TaskMachine) Thaw() {} // thawSome does the work

func (m *TaskMachine) Lead(term uint64) {
	m.Time.leaderKnown()
	m.startLeaseTable(term)
	m.OnLead(m.Shard, term)
}

func (m *TaskMachine) startLeaseTable(term uint64) {
	m.lockToApply()
	running, waiting := m.Mu.Tasks.Backlog() // reads no row
	m.Mu.Unlock()
	m.View(func(t *task.Tasks) {
		m.LeaseTable.LeadWithBacklog(term, slices.Values(running), waiting)
		m.enablePins()
		m.LeaseTable.RestorePins(t.Pins)
	})
}

func (m *TaskMachine) Follow(leader uint64) {
	if leader != 0 {
		m.Time.leaderKnown()
	}
	m.LeaseTable.Follow()
	m.OnFollow(m.Shard, leader)
}

func (m *TaskMachine) Digest() uint64 {
	m.rlock()
	defer m.Mu.RUnlock()
	return m.Mu.Tasks.Digest()
}

// Summary implements raftstore.Summary.
func (m *TaskMachine) Summary() uint64 {
	m.lockToApply()
	defer m.Mu.Unlock()
	return m.Mu.Tasks.Summary()
}

// Changed implements raftstore.Summary.
func (m *TaskMachine) Changed() uint64 {
	m.lockToApply()
	defer m.Mu.Unlock()
	return m.Mu.Tasks.Changed()
}

// Progress returns a channel that is closed after the next entry is applied.
func (m *TaskMachine) Progress() <-chan struct{} {
	m.lockLowPriority()
	defer m.Mu.Unlock()
	if m.Mu.progress == nil {
		m.Mu.progress = make(chan struct{})
	}
	return m.Mu.progress
}

// View calls fn with the shard's state under the read lock. fn must not retain or modify the state.
func (m *TaskMachine) View(fn func(*task.Tasks)) {
	m.rlock()
	defer m.Mu.RUnlock()
	fn(m.Mu.Tasks)
}

// Backlog calls [task.Tasks.Backlog] under the lock. Reading the result does not delay Apply.
func (m *TaskMachine) Backlog() (running []task.Brief, waiting *task.Backlog) {
	m.lockLowPriority()
	defer m.Mu.Unlock()
	return m.Mu.Tasks.Backlog()
}

// MaintainIndex calls [task.Tasks.MaintainIndex] under the lock.
func (m *TaskMachine) MaintainIndex(maxBytes int64) (more bool, err error) {
	m.lockLowPriority()
	defer m.Mu.Unlock()
	defer m.updateCheckpointNeed()
	return m.Mu.Tasks.MaintainIndex(maxBytes)
}

// ControlMachine is the control shard's state machine: nodes and agents.
type ControlMachine struct {
	Observers []AgentObserver
	OnLead    func(shard uint32, term uint64)
	OnFollow  func(shard uint32, leader uint64)
	Time      ShardTime
	raised    Notifier // signalled when the ledger format changes
	Mu        struct {
		sync.RWMutex
		Control *control.Control
		watches []watch
	}
}

type watch struct {
	table control.Table
	fn    func()
	seen  uint64 // the table's revision at the last call
}

func newControlMachine() *ControlMachine {
	m := &ControlMachine{}
	m.Mu.Control = control.NewControl(nil, nil) // empty until there is a replica
	m.Watch(control.TableFormat, m.raised.Ring)
	return m
}

// Watch calls fn after each log entry that changes a table, and after the replica is loaded from a
// checkpoint or snapshot. Services call it in their constructors. fn runs on the shard's goroutine,
// before the entry is acknowledged and without the lock: it may call View but must not block.
func (m *ControlMachine) Watch(table control.Table, fn func()) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.Mu.watches = append(m.Mu.watches, watch{table, fn, m.Mu.Control.Revision(table)})
}

// change calls fn under Mu, which it releases also after a panic, and then notifies like unlockAndNotify.
func (m *ControlMachine) change(all bool, fn func(*control.Control)) {
	m.Mu.Lock()
	finished := false
	defer func() {
		if !finished {
			m.Mu.Unlock()
		}
	}()
	fn(m.Mu.Control)
	finished = true
	m.unlockAndNotify(all)
}

// unlockAndNotify releases Mu and calls the Watch callbacks of changed tables, or every callback if all is true.
func (m *ControlMachine) unlockAndNotify(all bool) {
	var due []func()
	for i := range m.Mu.watches {
		w := &m.Mu.watches[i]
		if revision := m.Mu.Control.Revision(w.table); all || revision != w.seen {
			w.seen, due = revision, append(due, w.fn)
		}
	}
	m.Mu.Unlock()
	for _, fn := range due {
		fn()
	}
}

var (
	_ raftstore.Machine = (*ControlMachine)(nil)
	_ raftstore.Summary = (*ControlMachine)(nil)
)

// Reset attaches the machine to its replica's storage. Until then the machine is empty.
func (m *ControlMachine) Reset(r raftstore.Reader, j raftstore.Journal) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.Mu.Control = control.NewControl(r, j.Append)
}

func (m *ControlMachine) Restore(_ raftstore.Reader, meta []byte) error {
	var before []control.Agent
	var err error
	m.change(true, func(c *control.Control) {
		before = c.Agents()
		err = c.Restore(meta)
		if m.Time.loaded(c.NowMillis(), c.Format()); m.Time.Clock != nil {
			for _, x := range c.SkippedTimes() {
				m.Time.Clock.RecordStep(x.FromMillis, x.ToMillis)
			}
		}
	})
	if err != nil {
		return err
	}
	for _, o := range m.Observers {
		o.AgentsReloaded(before)
	}
	return nil
}

func (m *ControlMachine) Apply(e raftstore.Entry) [][]byte {
	outcomes := make([][]byte, len(e.Commands))
	at := ledger.At{Index: e.Index, Term: e.Term, TimeMillis: e.TimeMillis}
	var events []control.AgentEvent
	m.change(false, func(control *control.Control) {
		for i, c := range e.Commands {
			var o ledger.Outcome
			o, events = control.Apply(at, c, events)
			if e.Local {
				outcomes[i] = o.Append(nil)
			}
		}
		m.Time.applied(&e, control.NowMillis(), control.Format())
	})
	if len(events) > 0 {
		for _, o := range m.Observers {
			o.AgentsChanged(events)
		}
	}
	return outcomes
}

func (m *ControlMachine) Freeze() raftstore.Changes {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	purge := m.Mu.Control.Purgeable()
	puts, deletes, meta := m.Mu.Control.Freeze()
	return raftstore.Changes{Puts: puts, Deletes: deletes, Meta: meta, Purge: purge}
}

func (m *ControlMachine) Thaw() {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.Mu.Control.Thaw()
}

func (m *ControlMachine) Lead(term uint64)     { m.OnLead(spec.ControlShard, term) }
func (m *ControlMachine) Follow(leader uint64) { m.OnFollow(spec.ControlShard, leader) }

func (m *ControlMachine) Digest() uint64 {
	m.Mu.RLock()
	defer m.Mu.RUnlock()
	return m.Mu.Control.Digest()
}

// Summary implements raftstore.Summary.
func (m *ControlMachine) Summary() uint64 {
	m.Mu.RLock()
	defer m.Mu.RUnlock()
	return m.Mu.Control.Summary()
}

// Changed implements raftstore.Summary.
func (m *ControlMachine) Changed() uint64 {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	return m.Mu.Control.Changed()
}

// View calls fn with the control state under the read lock. fn must not retain or modify the state.
func (m *ControlMachine) View(fn func(*control.Control)) {
	m.Mu.RLock()
	defer m.Mu.RUnlock()
	fn(m.Mu.Control)
}

// hasOutbox reports whether the shard has cross-shard messages to deliver.
func (m *TaskMachine) hasOutbox() bool { return len(m.Mu.Tasks.Outbox(1)) > 0 }
