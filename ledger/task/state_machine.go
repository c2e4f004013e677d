package task

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/journal"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Tasks is the deterministic state machine of one task shard. Unfinished tasks are in memory, unless they are
// paged out (see store_paging.go). Finished tasks stay in memory until they are checkpointed, and are read from the
// checkpoint after that. Large inputs, contexts and results are in memory only until they are
// checkpointed, even if their task is unfinished.
//
// Restore, Apply, Freeze and Thaw modify the state and require exclusive access. Methods that only
// read may run concurrently.
type Tasks struct {
	applyContext

	// The components; see components.go.
	booked    reservations
	mail      mail
	outbox    outbox
	limits    limitTable
	store     rowStore
	stepRows  stepRows
	keyedRows keyedRows

	low thresholds

	counts   [shard.NumStates]uint64
	endedSum uint64 // checksum of all finished tasks; see entry.sum

	lostKeys map[[16]byte]bool // see prefixLostKey
	waiting  waitingIndex
	stored   storedIndex

	summaries summaries
	rowCounts rowCounts

	slab  slab
	pack  byteArena
	byID  table
	byKey table
	order order
	names *names

	dirty   []uint32 // slab indexes changed since the last Freeze
	frozen  []uint32 // slab indexes in the last Freeze; cleared by Thaw
	freeze  uint32   // 1 + number of freezes begun; see entry.listed
	encoded int      // progress of FreezeSome in frozen
	thawed  int      // progress of ThawSome in frozen
	rows    rows     // rows encoded early because a command changed their task

	stubs      stubIndex
	stubRows   stubRows
	cache      taskCache
	cacheLimit int64  // see SetCacheBytes
	writing    bool   // the last Freeze may not be readable from Cold yet
	generation uint64 // counts the calls of Freeze and Restore, without which the row of a stub cannot change
	lazyFloor  lazyFloor

	// These fields avoid needless checkpoint reads. keys contains every idempotency key and is
	// checked first, because almost every key is new. eras counts the key rows per era.
	//
	// An ID newer than leftMillis is not in the checkpoint. An ID newer than restoredMillis is
	// there only if oldIDs contains it. Older IDs always cost a read, which is cheaper than loading
	// all of them in Restore.
	keys           bloom
	eras           eras
	oldIDs         bloom
	renewal        filterRenewal
	restoredMillis int64 // latest ID time of a finished task in the checkpoint when oldIDs was last empty
	leftMillis     int64 // latest ID time of a task that is no longer in memory
	coldMillis     int64 // latest ID time of any finished task

	stuck  []shard.TaskID // tasks with an unresolved failed rollback; ascending
	handed []shard.TaskID // unfinished tasks that have handoffs; ascending
	extras changedRows    // auxiliary rows changed since the last Freeze
	todo   []shard.TaskID // tasks finished by the current command, pending notification

	schedules scheduleTable

	pending map[extra]pendingRow // tombstone rows that are not checkpointed yet
	pins    pinTable

	stepChanges   []shard.TaskID // see StepChanges
	stepChangesAt uint64         // index of the log entry that they belong to
	notes         noteCount

	keyChanges   []KeyHash // see KeyChanges
	keyChangesAt uint64

	restoredAt int64          // when the latest loss of history ended, in any shard; 0: none
	losses     journal.Losses // of this shard

	generations shard.Generations // see Fence
	purgeFences []purgeFence

	promises promises

	previous int64 // now, before the current log entry

	carried [taskSlots]carriedField // the compressed fields of the current command
	carries bool                    // the current command is a Submit with compressed fields
	patch   pendingPatch

	changed []uint32 // slab indexes changed by the current command
	row     []byte   // scratch

	origin shard.TaskID // see createFrom

	onNewState OnNewState // of the RetryRun that is being applied
	events     []Event
	scratch    entry // a finished task read from the checkpoint
}

// NewTasks returns the state machine of a task shard. appendRecord receives every audit record in
// order, in journal encoding, and must copy the bytes. Call Restore before any other method.
func NewTasks(shard uint32, cold shard.Cold, appendRecord func([]byte)) *Tasks {
	t := &Tasks{low: thresholdsOf(cold), names: new(names)}
	t.applyContext = applyContext{shard: shard, cold: cold, journal: journal.New(shard, appendRecord)}
	t.reset()
	return t
}

// KeepCommands promises that the caller never modifies a command's bytes after Apply. The ledger
// then aliases large inputs and results instead of copying them. This keeps their log buffers alive
// until the next checkpoint.
func (t *Tasks) KeepCommands() { t.pack.lent = true }

func (t *Tasks) reset() {
	t.now, t.counts, t.endedSum = 0, [shard.NumStates]uint64{}, 0
	t.journal.Restore(journal.Formats{Records: wire.RecordVersion1, Rules: shard.Format1}, shard.NewChain(t.shard))
	t.slab = slab{}
	t.byID, t.byKey, t.order = newTable(&t.slab, false), newTable(&t.slab, true), order{places: &t.slab}
	t.dirty, t.frozen, t.freeze, t.encoded, t.thawed, t.rows = nil, nil, 1, 0, 0, rows{}
	t.keys, t.eras, t.oldIDs, t.renewal = bloom{}, nil, bloom{ids: true}, filterRenewal{}
	t.restoredMillis, t.leftMillis, t.coldMillis = 0, 0, 0
	t.resetComponents()
	t.stuck, t.handed, t.extras = nil, nil, nil
	t.pins, t.schedules, t.changed, t.changes = pinTable{}, scheduleTable{}, nil, 0
	t.pending, t.waiting = nil, waitingIndex{}
	t.stepChanges, t.restoredAt, t.losses, t.notes = nil, 0, nil, noteCount{}
	t.lostKeys, t.generations, t.purgeFences = nil, nil, nil
	t.keyChanges = nil
	t.promises = promises{}
	t.stubs, t.cache, t.writing, t.lazyFloor = stubIndex{runStubs: cmp.Or(t.low.maxStubRun, maxStubRun)}, taskCache{}, false, lazyFloor{}
	t.stubRows = stubRows{}
	t.generation++
	t.stored.reset()
	t.rowCounts = rowCounts{known: true}
	t.summaries = t.newSummaries(true)
}

// Apply applies one log command and appends the resulting events to events. It panics if the
// command cannot be decoded or the checkpoint cannot be read, because the replica cannot safely
// continue.
func (t *Tasks) Apply(at shard.At, cmd []byte, events []Event) (shard.Outcome, []Event) {
	if at.Index != t.index {
		t.previous = t.now
	}
	before := t.now
	t.now, t.index, t.term, t.events = max(t.now, at.TimeMillis), at.Index, at.Term, events
	if t.promises.untilMillis > before && t.promises.term != t.term {
		t.postponePromises(shard.SkippedTime{FromMillis: before, ToMillis: t.now})
	}
	r := wire.Reader{Data: cmd, Alias: true, Names: &t.names.Interner}
	o := t.decide(&r)
	for len(t.todo) > 0 {
		id := t.todo[0]
		t.todo = t.todo[1:]
		t.notifyFinished(id)
	}
	t.todo = t.todo[:0]
	t.noteChanged()
	t.shrinkCache()
	events, t.events = t.events, nil
	return o, events
}

// find returns a task's slab index and entry, or a nil entry if the task does not exist. For a finished
// task that is only in the checkpoint, the index is 0 and the entry is valid until the next find.
func (t *Tasks) find(id shard.TaskID) (uint32, *entry) {
	if i := t.byID.find((*[16]byte)(&id)); i != 0 {
		if e := t.entryForUpdate(i); !e.evicted() {
			return i, e
		}
		return 0, nil
	}
	if t.stubs.find(id) != nil {
		i, err := t.pageIn(id)
		if err != nil {
			panic(fmt.Sprintf("ledger: shard %d task %s: reading the checkpoint: %v", t.shard, id, err))
		}
		return i, t.slab.at(i)
	}
	if !t.mayBeCold(&id) {
		return 0, nil
	}
	b, ok, err := t.cold.Get(endedKey(id))
	if err != nil {
		panic(fmt.Sprintf("ledger: shard %d task %s: reading the checkpoint: %v", t.shard, id, err))
	}
	if !ok {
		return 0, nil
	}
	var w row
	if err := w.decode(id, b); err != nil {
		panic(fmt.Sprintf("ledger: shard %d: %v", t.shard, err))
	}
	t.scratch = w.entry(t.names)
	return 0, &t.scratch
}

func (t *Tasks) mayBeCold(id *shard.TaskID) bool {
	made := id.Millis()
	return made <= t.restoredMillis || made <= t.leftMillis && t.oldIDs.mayHave((*[16]byte)(id))
}

// findByKeyOrID returns the task for a fleet's idempotency key. If no task has that key, it tries the key
// as a task ID, because a task's ID is its default key.
func (t *Tasks) findByKeyOrID(fleet, key []byte, hash *[16]byte) *entry {
	if e := t.findKey(hash); e != nil {
		return e
	}
	if id, ok := idInKey(key); ok {
		_, e := t.find(id)
		if e == nil {
			e = t.findTombstone(id)
		}
		if e != nil && e.class.fleet == string(fleet) {
			return e
		}
	}
	return nil
}

// findKey returns the task of an idempotency key, or its tombstone.
func (t *Tasks) findKey(key *[16]byte) *entry {
	if !t.keys.mayHave(key) {
		return nil
	}
	if i := t.byKey.find(key); i != 0 {
		return t.entryForUpdate(i)
	}
	for i := len(t.eras) - 1; i >= 0; i-- {
		if id, ok := t.keyRow(t.eras[i].era, key); ok {
			_, e := t.find(id)
			if t.byID.find((*[16]byte)(&id)) != 0 && (e == nil || e.key != *key) {
				continue // evicted; the next checkpoint deletes the key row
			}
			if e == nil {
				panic(fmt.Sprintf("ledger: shard %d: an idempotency key refers to missing task %s", t.shard, id))
			}
			return e
		}
	}
	return t.findTombstoneByKey(key)
}

// keyRow reads the row of a key in one era.
func (t *Tasks) keyRow(era uint32, key *[16]byte) (id shard.TaskID, ok bool) {
	b, ok, err := t.cold.Get(appendKeyKey(nil, era, key))
	if err != nil {
		panic(fmt.Sprintf("ledger: shard %d: reading a key from the checkpoint: %v", t.shard, err))
	}
	if ok && len(b) != len(id) {
		panic(fmt.Sprintf("ledger: shard %d: a key's row has %d bytes", t.shard, len(b)))
	}
	if ok {
		id = shard.TaskID(b)
	}
	return id, ok
}

// keep copies e into memory and indexes it.
func (t *Tasks) keep(e *entry) (uint32, *entry) {
	i, p := t.allocEntry(&e.id)
	rows, listed := p.flags, p.listed
	*p = *e
	p.flags, p.listed = p.flags|rows, listed
	t.indexEntry(i, p)
	return i, p
}

// allocEntry allocates an entry for id. If an evicted task with that ID is still in memory, its entry is
// reused with the row flags intact. The caller fills in the entry and then calls [Tasks.indexEntry].
func (t *Tasks) allocEntry(id *shard.TaskID) (uint32, *entry) {
	if i := t.byID.find((*[16]byte)(id)); i != 0 {
		p := t.entryForUpdate(i)
		*p = entry{id: *id, flags: p.flags & (flagOpenRow | flagEndedRow), listed: p.listed}
		return i, p
	}
	i, p := t.slab.take()
	p.id = *id
	t.byID.add(i)
	t.order.add(*id, i)
	return i, p
}

func (t *Tasks) indexEntry(i uint32, e *entry) {
	t.slab.bytes += len(e.spec)
	t.keepKey(i, e)
}

// freeEntry removes an entry from memory. The caller must then sweep t.order.
func (t *Tasks) freeEntry(i uint32, e *entry) {
	t.byID.remove(i)
	if e.key != ([16]byte{}) {
		t.byKey.remove(i)
	}
	t.order.drop(e.id)
	t.slab.put(i)
}

// touch marks a task dirty for the next Freeze and for Changed.
func (t *Tasks) touch(i uint32, e *entry) {
	t.stubRows.invalidate(e)
	if n := len(t.changed); n == 0 || t.changed[n-1] != i {
		t.changed = append(t.changed, i)
	}
	if e.listed == t.freeze {
		return
	}
	if e.listed != 0 {
		panic(fmt.Sprintf("ledger: invariant: task %s changed before the checkpoint in progress saved its previous state", e.id))
	}
	e.listed = t.freeze
	t.dirty = append(t.dirty, i)
}

// move changes a task's state, writes the audit record and emits the event. The caller first sets
// the verb-specific fields of t.rec and updates the entry's other fields.
//
// The task may end up in another state than to, so the caller must read e.state afterwards. Four rules can redirect
// it. They are applied here, so that no command can forget one, and their order matters:
//
//  1. unverified: an exactly_once task that may have run in a lost history becomes unknown instead of ready. This rule
//     is first because it replaces the whole move. The task must not open its key or request a slot for a run that
//     will not start, and rules 3 and 4 would hide that it was about to become ready.
//  2. divertToUndo: a workflow that would end without completing becomes rolling_back if it has steps to undo. The
//     later rules must see that it has not finished. For example, it keeps its slot of a limit on unfinished tasks.
//  3. admitRun: a keyed run stays submitted while another run of its key is open. This precedes the request for a
//     slot. Otherwise, with a limit of one, the queued run could hold the slot that the open run needs to finish.
//  4. withSlot: a task with a limit stays submitted until it is granted a slot. This rule is last because it sends the
//     letters that request and free the slot, which must describe the state that the task really enters.
func (t *Tasks) move(i uint32, e *entry, to shard.State, settled bool) {
	if e.guarantee == shard.ExactlyOnce && to == shard.StateReady && t.unverified(e) {
		t.doubt(i, e, !t.hasLostOrigin(e))
		return
	}
	to = t.divertToUndo(e, to)
	if e.keyed() {
		to = t.admitRun(e, to)
	}
	if e.x != nil && e.x.Terms.Limit != nil {
		to = t.withSlot(e, to)
	}
	from := t.setState(i, e, to)
	t.record(e, from, to)
	t.emitEvent(e, from, t.rec.Agent, settled)
	t.events[len(t.events)-1].Excused = t.excused(e)
	if e.x != nil && len(e.x.Handoffs) > 0 {
		t.updateHandoffs(e)
	}
}

// setState is like move but writes no record or event.
func (t *Tasks) setState(i uint32, e *entry, to shard.State) (from shard.State) {
	from = e.state
	if from != 0 {
		t.counts[from]--
		if from.Terminal() {
			t.endedSum -= e.sum()
			t.countDeadLetter(e, -1)
		}
	}
	e.state, e.updated, e.completed = to, t.now, 0
	if e.x != nil {
		e.forgetToolRequests()
	}
	t.counts[to]++
	t.waiting.update(e)
	if from != 0 && len(t.pins.byTask) > 0 {
		t.dropPin(e)
	}
	if to.Terminal() {
		e.completed = t.now
		t.endedSum += e.sum()
		t.coldMillis = max(t.coldMillis, e.id.Millis())
		if to != shard.StateCompleted {
			t.noteFailure(e)
		}
	}
	t.touch(i, e)
	if to != shard.StateSubmitted && e.suspended() {
		e.steps.stopWaiting()
	}
	if (e.x != nil || e.steps != nil) && to.Terminal() {
		t.todo = append(t.todo, e.id)
	}
	return from
}

// emitEvent appends the event for a state change. It fills the event in place to avoid a copy.
func (t *Tasks) emitEvent(e *entry, from shard.State, agent string, settled bool) {
	n := len(t.events)
	if n == cap(t.events) {
		t.events = slices.Grow(t.events, 1)
	}
	t.events = t.events[:n+1]
	v := &t.events[n]
	e.describe(&v.Brief)
	v.From, v.Index, v.Agent, v.Settled, v.Consent, v.Handoff, v.Said = from, t.index, agent, settled, false, nil, SaidNothing
	v.Excused, v.Outage, v.Millis = false, false, t.now
	v.Submitter, v.Coauthors, v.Rejection = "", "", nil
	v.Verdict, v.Evaluation = nil, false
	if agent != "" {
		var spec specView
		r := wire.NewReader(e.spec)
		spec.read(&r)
		v.Submitter, v.Evaluation = t.names.Intern(spec.by), spec.inEvaluation()
		if e.steps != nil || e.x != nil {
			v.Coauthors = strings.Join(t.coauthors(e), "\x00")
		}
	}
}

// record adds the task's fields to t.rec and writes it.
func (t *Tasks) record(e *entry, from, to shard.State) {
	r := &t.rec
	r.Index, r.TimeMillis = t.index, t.now
	r.Task, r.Guarantee, r.From, r.To, r.Attempt = e.id, e.guarantee, from, to, e.attempts
	r.Fleet, r.Capability = e.class.fleet, e.class.capability
	if t.journal.RecordVersion != wire.RecordVersion1 {
		t.relate(e, r)
	}
	if e.x != nil && e.x.Terms.Salt != ([16]byte{}) {
		r = saltedRecord(r, e.x.Terms.Salt)
	}
	t.journal.Write(r)
}

// sum returns a finished task's contribution to endedSum. The total is kept incrementally, because
// finished tasks do not stay in memory.
func (e *entry) sum() uint64 {
	return wire.Mix(wire.Mix(wire.HashBytes(uint64(e.state), e.id[:]), e.epoch), uint64(e.completed))
}

func (e *entry) brief() (b Brief) {
	e.describe(&b)
	return b
}

// describe sets every field of b.
func (e *entry) describe(b *Brief) {
	b.ID, b.Fleet, b.Capability = e.id, e.class.fleet, e.class.capability
	b.State, b.Priority, b.Guarantee, b.Attempts = e.state, e.priority, e.guarantee, e.attempts
	b.Epoch, b.LeaseMillis, b.NotBeforeMillis, b.DeadlineMillis = e.epoch, e.leaseMs, e.notBefore, e.deadline
	b.CreatedMillis, b.ReadyMillis = e.created, e.ready
	b.Self, b.Logged, b.Approved, b.Holder = false, false, false, ""
	b.NewRun = e.steps != nil && e.steps.run != nil && !e.hasSteps()
	b.AttemptMillis, b.LeasedMillis, b.HasSteps, b.Suspended = 0, 0, e.hasSteps() || b.NewRun, e.suspended()
	b.InOutage, b.Isolation = false, IsolationNone
	if e.steps != nil && e.steps.recovery != nil {
		b.InOutage = e.steps.recovery.InOutage()
		b.Isolation = e.steps.recovery.Isolation()
	}
	e.describeAffinity(b)
	if e.x != nil {
		if e.x.Role != RoleNone { // a verify, rollback or check task must not prefer the agent that it examines
			b.Parent = shard.TaskID{}
		}
		b.Approved = len(e.x.Consents()) > 0
		b.Self, b.Logged = e.x.Terms.Self, e.logged()
		if e.open() {
			b.AttemptMillis, b.LeasedMillis = e.x.Terms.AttemptMillis, e.x.Leased
			if b.Holder = e.agent; e.x.HeldMillis > 0 { // the holder is a person
				b.LeaseMillis, b.AttemptMillis = e.x.HeldMillis, 0
			}
		}
		if e.state == shard.StateUnknown || e.state == shard.StateRollingBack {
			b.DeadlineMillis = 0 // the deadline does not apply in these states
		}
	}
}

func (e *entry) outcome(code shard.Code, replayed bool) shard.Outcome {
	return shard.Outcome{Code: code, ID: e.id, State: e.state, Epoch: e.epoch, Replayed: replayed}
}

// Format returns the shard's ledger format.
func (t *Tasks) Format() uint8 { return t.journal.Rules }

// AuditVersion returns the version of the audit records that the shard writes.
func (t *Tasks) AuditVersion() uint8 { return t.journal.RecordVersion }
