package route

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/lease"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/raftstore"
)

// TaskMachine is one task shard's state machine as the replica drives it: the
// ledger under a lock for readers, with its events handed on in log order.
type TaskMachine struct {
	Shard    uint32
	Desk     *lease.Desk
	Notify   func(shard uint32, events []ledger.Event) // every replica: waiters, holders
	Mail     chan<- struct{}                           // told when letters wait for delivery
	OnLead   func(shard uint32, term uint64)           // this node leads; the desk waits to be opened
	OnFollow func(shard uint32, leader uint64)
	Waits    prometheus.Observer // of Apply, for the lock
	Reserved Reserved
	Inboxes  Inboxes

	Mu struct {
		sync.RWMutex
		Tasks    *ledger.Tasks
		progress chan struct{} // closed when an entry was applied; nil when nobody waits
	}
	events []ledger.Event // Apply's, reused
	lent   []*ledger.Room // to the store, with the rows of the checkpoint that it writes
	held   atomic.Int64   // bytes that the tasks in memory take, about; set with mu held
}

// taskBytes is what a task in memory takes beside its payload, here and with
// the scheduler.
const taskBytes = 1 << 10

// weigh notes what the tasks in memory take. Call with the lock held.
func (m *TaskMachine) weigh() {
	tasks, specs := m.Mu.Tasks.InMemory()
	_, reserved := m.Mu.Tasks.ReservationsEnd()
	_, mail := m.Mu.Tasks.MessagesEnd()
	m.held.Store(int64(tasks+reserved)*taskBytes + int64(specs+mail))
}

var (
	_ raftstore.Machine = (*TaskMachine)(nil)
	_ raftstore.Summary = (*TaskMachine)(nil)
)

func (m *TaskMachine) Restore(_ raftstore.Reader, meta []byte) error {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	defer m.weigh()
	defer m.noteReserved(true)
	defer m.noteInboxes()
	return m.Mu.Tasks.Restore(meta)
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
	m.lockToApply()
	for i, c := range e.Commands {
		var o ledger.Outcome
		o, events = m.Mu.Tasks.Apply(at, c, events)
		if e.Local {
			start := len(arena)
			arena = o.Append(arena)
			outcomes[i] = arena[start:len(arena):len(arena)]
		}
	}
	if m.Mu.progress != nil {
		close(m.Mu.progress)
		m.Mu.progress = nil
	}
	mail, reserved, told := m.hasMail(), m.noteReserved(false), m.noteInboxes()
	m.weigh()
	m.enablePins()
	m.Mu.Unlock()
	if reserved {
		m.reservedNews()
	}
	if told != nil {
		m.Inboxes.Changed(m.Shard, told)
	}
	if mail {
		select {
		case m.Mail <- struct{}{}:
		default:
		}
	}
	if len(events) > 0 {
		m.Desk.Applied(events)
		m.Notify(m.Shard, events)
	}
	m.events = events
	return outcomes
}

// lockToApply takes the lock for the shard's goroutine, and notes how long that
// took unless it was free. Who has it needs some 10 to 60 µs: it is awaited
// awake at first.
func (m *TaskMachine) lockToApply() {
	if m.Mu.TryLock() {
		return
	}
	began := time.Now()
	for waited, reads := time.Duration(0), 0; !m.Mu.TryLock(); {
		if waited > awakeForLock || reads == readsForLock {
			m.Mu.Lock()
			break
		}
		for again := waited + time.Microsecond; waited < again && reads < readsForLock; reads++ {
			waited = time.Since(began)
		}
	}
	m.Waits.Observe(time.Since(began).Seconds())
}

// Nobody else queues for the lock. Who did was given it asleep, as an RWMutex
// does, and on a busy machine came to use it 10 to 50 ms later: that, and not
// what is done with the lock, was what applying waited for. Only who was unlucky
// for triesForLock times does: readers that overlap would keep it out for ever.

// lockBeside takes the lock for what can wait.
func (m *TaskMachine) lockBeside() {
	for n := 0; !m.Mu.TryLock(); n++ {
		if n == triesForLock {
			m.Mu.Lock()
			return
		}
		stepAside(n)
	}
}

// rlock takes it for a reader.
func (m *TaskMachine) rlock() {
	for n := 0; !m.Mu.TryRLock(); n++ {
		if n == triesForLock {
			m.Mu.RLock()
			return
		}
		stepAside(n)
	}
}

// stepAside comes before the nth next attempt.
func stepAside(n int) {
	if n < yieldsForLock {
		runtime.Gosched()
		return
	}
	time.Sleep(pauseForLock)
}

const (
	awakeForLock  = 250 * time.Microsecond
	readsForLock  = 1 << 15 // of the clock; ends the spin in virtual time, which does not advance meanwhile
	yieldsForLock = 8
	pauseForLock  = 50 * time.Microsecond
	triesForLock  = 200 // at least 10 ms
)

// freezeStep is how many tasks are encoded, or let go, at a time while Apply
// waits: some 60 µs. With 512 a busy machine now and then took the processor
// away in the middle of a step: 1 to 3 waits of 20 to 50 ms in ten seconds of
// saturation, where 64 has none over 20.
const freezeStep = 64

func (m *TaskMachine) Freeze() raftstore.Changes {
	m.lockToApply()
	defer m.Mu.Unlock()
	m.lent = nil // what was lent and never thawed may be in use
	return raftstore.Changes{Meta: m.Mu.Tasks.BeginFreeze(), More: m.freezeSome, Durable: m.thawSome}
}

func (m *TaskMachine) freezeSome() (puts []raftstore.KV, deletes [][]byte, more bool) {
	room := freezeRooms.Get().(*ledger.Room)
	m.lent = append(m.lent, room)
	m.lockBeside()
	defer m.Mu.Unlock()
	return m.Mu.Tasks.FreezeInto(room, freezeStep)
}

// freezeRooms have held the rows of a checkpoint that is written: a fifth of what
// a node allocates at saturation.
var freezeRooms = sync.Pool{New: func() any { return new(ledger.Room) }}

func (m *TaskMachine) thawSome() bool {
	for _, room := range m.lent {
		freezeRooms.Put(room)
	}
	clear(m.lent)
	m.lent = m.lent[:0]
	m.lockBeside()
	defer m.Mu.Unlock()
	defer m.weigh()
	return m.Mu.Tasks.ThawSome(freezeStep)
}

func (m *TaskMachine) Thaw() {} // thawSome did it

func (m *TaskMachine) Lead(term uint64) {
	m.rlock()
	m.Desk.Lead(term, m.Mu.Tasks.Live)
	m.enablePins()
	m.Desk.RestorePins(m.Mu.Tasks.Pins)
	m.Mu.RUnlock()
	m.OnLead(m.Shard, term)
}

func (m *TaskMachine) Follow(leader uint64) {
	m.Desk.Follow()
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

// Task reads one task.
func (m *TaskMachine) Task(id ledger.TaskID) (ledger.Task, bool, error) {
	m.rlock()
	defer m.Mu.RUnlock()
	return m.Mu.Tasks.Task(id)
}

// Progress is closed when the next entry was applied.
func (m *TaskMachine) Progress() <-chan struct{} {
	m.lockBeside()
	defer m.Mu.Unlock()
	if m.Mu.progress == nil {
		m.Mu.progress = make(chan struct{})
	}
	return m.Mu.progress
}

// View runs fn with the shard's state, which must not be kept or changed.
func (m *TaskMachine) View(fn func(*ledger.Tasks)) {
	m.rlock()
	defer m.Mu.RUnlock()
	fn(m.Mu.Tasks)
}

// ControlMachine is the control shard's state machine: nodes and agents.
type ControlMachine struct {
	Notify   func(events []ledger.AgentEvent)
	OnLead   func(shard uint32, term uint64)
	OnFollow func(shard uint32, leader uint64)
	OnTokens func() // tokens came or went, or the state is another
	// OnPitfalls is told when pitfalls changed, or the state is another.
	OnPitfalls func()
	// OnAutonomy is told when a fleet's autonomy changed, or the state is another.
	OnAutonomy func()
	// OnCredentials is told when credentials changed, or the state is another.
	OnCredentials func()
	// OnOutlets is told when outlets changed, or the state is another.
	OnOutlets func()
	// OnDocuments is told when gates or blueprints changed, or the state is another.
	OnDocuments func()
	Elected     bell // rung when leaders of fleets, or candidates, changed
	raised      bell // rung when the format changed
	Mu          struct {
		sync.RWMutex
		Control *ledger.Control
	}
}

var (
	_ raftstore.Machine = (*ControlMachine)(nil)
	_ raftstore.Summary = (*ControlMachine)(nil)
)

// Reset gives the machine its replica; before that it is empty.
func (m *ControlMachine) Reset(r raftstore.Reader, j raftstore.Journal) {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	m.Mu.Control = ledger.NewControl(r, j.Append)
}

func (m *ControlMachine) Restore(_ raftstore.Reader, meta []byte) error {
	defer m.OnTokens()
	defer m.OnPitfalls()
	defer m.OnAutonomy()
	defer m.OnCredentials()
	defer m.OnOutlets()
	defer m.OnDocuments()
	m.Mu.Lock()
	defer m.Mu.Unlock()
	defer m.raised.Ring()
	return m.Mu.Control.Restore(meta)
}

func (m *ControlMachine) Apply(e raftstore.Entry) [][]byte {
	outcomes := make([][]byte, len(e.Commands))
	at := ledger.At{Index: e.Index, Term: e.Term, TimeMillis: e.TimeMillis}
	var events []ledger.AgentEvent
	m.Mu.Lock()
	before := m.versions()
	for i, c := range e.Commands {
		var o ledger.Outcome
		o, events = m.Mu.Control.Apply(at, c, events)
		if e.Local {
			outcomes[i] = o.Append(nil)
		}
	}
	after := m.versions()
	m.Mu.Unlock()
	m.tell(before, after)
	if len(events) > 0 {
		m.Notify(events)
	}
	return outcomes
}

// versions tell whether a part of the state changed.
type versions struct {
	format                    uint8
	tokens, pitfalls, leaders uint64
	credentials, outlets      uint64
	autonomies, documents     uint64
}

// versions needs the lock.
func (m *ControlMachine) versions() versions {
	c := m.Mu.Control
	return versions{c.Format(), c.TokenChanges(), c.PitfallChanges(), c.LeadersChanges(), c.CredentialChanges(), c.OutletChanges(), c.AutonomyChanges(), c.DocumentChanges()}
}

// tell rouses those who follow what changed.
func (m *ControlMachine) tell(before, after versions) {
	if before.tokens != after.tokens {
		m.OnTokens()
	}
	if before.pitfalls != after.pitfalls {
		m.OnPitfalls()
	}
	if before.autonomies != after.autonomies {
		m.OnAutonomy()
	}
	if before.credentials != after.credentials {
		m.OnCredentials()
	}
	if before.outlets != after.outlets {
		m.OnOutlets()
	}
	if before.documents != after.documents {
		m.OnDocuments()
	}
	if before.leaders != after.leaders {
		m.Elected.Ring()
	}
	if before.format != after.format {
		m.raised.Ring()
	}
}

func (m *ControlMachine) Freeze() raftstore.Changes {
	m.Mu.Lock()
	defer m.Mu.Unlock()
	puts, deletes, meta := m.Mu.Control.Freeze()
	return raftstore.Changes{Puts: puts, Deletes: deletes, Meta: meta}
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

// View runs fn with the control state, which must not be kept or changed.
func (m *ControlMachine) View(fn func(*ledger.Control)) {
	m.Mu.RLock()
	defer m.Mu.RUnlock()
	fn(m.Mu.Control)
}

// hasMail says whether a shard has letters to deliver.
func (m *TaskMachine) hasMail() bool { return len(m.Mu.Tasks.Outbox(1)) > 0 }
