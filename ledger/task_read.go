package ledger

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

// Task reads one task with its payloads, from memory or from the checkpoint.
func (t *Tasks) Task(id TaskID) (Task, bool, error) {
	task, ok, err := t.Peek(id)
	if err == nil {
		err = task.Load(AllPayloads)
	}
	if err != nil {
		return Task{}, false, err
	}
	return task, ok, nil
}

// Peek is like Task, but neither reads nor decompresses stored payloads. The input, context and result
// may be missing until [Task.Load] is called, which a caller that holds a lock does after releasing it.
func (t *Tasks) Peek(id TaskID) (Task, bool, error) {
	if i := t.byID.find((*[16]byte)(&id)); i != 0 {
		if t.slab.at(i).evicted() {
			return Task{}, false, nil
		}
		return t.inMemory(t.slab.at(i)), true, nil
	}
	if !t.mayBeCold(&id) {
		return Task{}, false, nil
	}
	b, ok, err := t.cold.Get(endedKey(id))
	if err != nil || !ok {
		return Task{}, false, wrapCold(t.shard, err)
	}
	var w row
	if err := w.decode(id, b); err != nil {
		return Task{}, false, wrapCold(t.shard, err)
	}
	return t.fromRow(&w), true, nil
}

func (t *Tasks) fromRow(w *row) Task {
	task := w.task()
	t.attachFields(&task, w.e.stored, AllPayloads)
	return task
}

func wrapCold(shard uint32, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("ledger: shard %d: checkpoint: %w", shard, err)
}

func (t *Tasks) inMemory(e *entry) Task {
	s, err := decodeSpec(e.spec)
	if err != nil {
		panic(fmt.Sprintf("ledger: invariant: task %s in memory: %v", e.id, err))
	}
	task := e.task(s)
	t.attachFields(&task, e.stored, AllPayloads)
	return task
}

// LiveKey returns the ID of the in-memory task that has the given idempotency key, or whose ID is
// the key. It returns zero if no such task is in memory.
func (t *Tasks) LiveKey(fleet, key string) TaskID {
	k := keyHash([]byte(fleet), []byte(key))
	if i := t.byKey.find(&k); i != 0 {
		return t.slab.at(i).id
	}
	if id, ok := idInKey([]byte(key)); ok {
		if i := t.byID.find((*[16]byte)(&id)); i != 0 && t.slab.at(i).class.fleet == fleet {
			return id
		}
	}
	return TaskID{}
}

// Live calls fn for each unfinished task in ID order until fn returns false.
func (t *Tasks) Live(fn func(Brief) bool) {
	for w := t.order.from(TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			return
		}
		if e := t.slab.at(it.place); !e.state.Terminal() && !fn(e.brief()) {
			return
		}
	}
}

// List returns the tasks that match q, in ID order. Its running time is unbounded, so a caller that
// holds a lock should use [Tasks.Scan].
func (t *Tasks) List(q Query) ([]Task, error) {
	var out []Task
	limit := q.Limit
	for {
		p, err := t.Scan(q)
		if err != nil {
			return nil, err
		}
		out = append(out, p.Tasks...)
		if q.Limit = limit - len(out); !p.More || limit > 0 && q.Limit <= 0 {
			return out, nil
		}
		q.Limit = max(q.Limit, 0)
		q.After = p.Next
	}
}

// scanTasks limits the tasks that one Scan examines, so that it takes a few milliseconds.
const scanTasks = 4096

// Scan returns one page of the tasks that match q, in ID order. It examines a bounded number of
// tasks and returns a cursor for the next page.
func (t *Tasks) Scan(q Query) (Page, error) { return t.Count(q, nil) }

// Count is like [Tasks.Scan], but passes the fleet and state of each matching task to count instead
// of copying the task into the page. A nil count makes it a Scan.
func (t *Tasks) Count(q Query, count func(fleet string, s State)) (Page, error) {
	s := scan{t: t, q: &q, mem: t.order.from(q.After), page: Page{Next: q.After}, count: count}
	if len(q.States) > 0 && !slices.ContainsFunc(q.States, State.Terminal) {
		s.memory(nil) // all unfinished tasks are in memory
		return s.result()
	}
	from, to := q.endedRange()
	var w row
	err := t.cold.Scan(from, to, func(key, value []byte) bool {
		if s.bad = checkRowKey(key); s.bad != nil {
			return false
		}
		id := TaskID(key[1:])
		if !s.memory(&id) {
			return false
		}
		return s.row(&w, id, value)
	})
	if err = cmp.Or(err, s.bad); err != nil {
		return Page{}, wrapCold(t.shard, err)
	}
	if !s.page.More {
		s.memory(nil)
	}
	return s.result()
}

// result returns the page, after loading its payloads if the query asks for them.
func (s *scan) result() (Page, error) {
	for i := 0; i < len(s.page.Tasks) && !s.q.Peek; i++ {
		if err := s.page.Tasks[i].Load(AllPayloads); err != nil {
			return Page{}, err
		}
	}
	return s.page, nil
}

// endedRange returns the key range of the finished tasks that q can match.
func (q *Query) endedRange() (from, to []byte) {
	from = endedKey(q.After)
	if _, to = prefixRange(prefixEnded); !q.Before.IsZero() {
		to = endedKey(q.Before)
	}
	if !q.After.IsZero() {
		from = append(from, 0) // After is exclusive
	}
	return from, to
}

// scan merges in-memory tasks with checkpoint rows.
type scan struct {
	t    *Tasks
	q    *Query
	mem  walk
	page Page
	seen int
	bad  error

	count func(fleet string, s State) // if set, receives the matches in place of the page
}

// full reports whether the page has reached a limit, and sets page.More accordingly.
func (s *scan) full() bool {
	s.page.More = s.seen >= scanTasks || s.q.Limit > 0 && len(s.page.Tasks) >= s.q.Limit
	return s.page.More
}

// memory visits in-memory tasks as far as upTo, or all of them if it is nil. It returns false when
// the page is full.
func (s *scan) memory(upTo *TaskID) bool {
	for ; ; s.mem.next() {
		it, ok := s.mem.peek()
		if !ok || upTo != nil && it.id.Compare(*upTo) > 0 || !s.q.Before.IsZero() && it.id.Compare(s.q.Before) >= 0 {
			return true
		}
		if !s.entry(it) {
			return false
		}
	}
}

// entry visits one in-memory task. It returns false when the page is full.
func (s *scan) entry(it orderItem) bool {
	if s.full() {
		return false
	}
	s.page.Next = it.id
	s.seen++
	if e := s.t.slab.at(it.place); !e.evicted() && s.q.selects(e) {
		if s.count != nil {
			s.count(e.class.fleet, e.state)
		} else {
			s.page.Tasks = append(s.page.Tasks, s.t.inMemory(e))
		}
	}
	return true
}

// row visits one checkpoint row. It returns false when the page is full or the row is corrupt.
func (s *scan) row(w *row, id TaskID, value []byte) bool {
	if s.t.byID.find((*[16]byte)(&id)) != 0 {
		return true // the in-memory entry is authoritative
	}
	if s.full() {
		return false
	}
	if s.bad = w.decode(id, value); s.bad != nil {
		return false
	}
	s.page.Next = id
	s.seen++
	switch {
	case !s.q.selectsRow(w):
	case s.count != nil:
		s.count(string(w.v.fleet), w.e.state)
	default:
		s.page.Tasks = append(s.page.Tasks, s.t.fromRow(w))
	}
	return true
}

func (q *Query) selects(e *entry) bool {
	if !q.selectsState(e.state) || q.Fleet != "" && q.Fleet != e.class.fleet || q.Action != "" && !ActionCovers(q.Action, e.class.action) ||
		q.Target != "" && q.Target != e.class.target || q.Agent != "" && q.Agent != e.agent ||
		q.Ready != nil && e.state == StateReady && !q.Ready(&e.id) {
		return false
	}
	if q.Session == "" && q.Parent.IsZero() {
		return true
	}
	var v specView
	r := newReader(e.spec)
	v.read(&r)
	return q.selectsRelatives(&v)
}

func (q *Query) selectsRelatives(v *specView) bool {
	return (q.Session == "" || q.Session == string(v.session)) && (q.Parent.IsZero() || q.Parent == v.parent)
}

func (q *Query) selectsRow(w *row) bool {
	is := func(want string, have []byte) bool { return want == "" || want == string(have) }
	return q.selectsState(w.e.state) && is(q.Fleet, w.v.fleet) && (q.Action == "" || ActionCovers(q.Action, string(w.v.action))) && is(q.Target, w.v.target) &&
		is(q.Agent, w.agent) && q.selectsRelatives(&w.v)
}

func (q *Query) selectsState(s State) bool {
	if len(q.States) == 0 {
		return true
	}
	for _, x := range q.States {
		if x == s {
			return true
		}
	}
	return false
}

// Counts returns the number of tasks in each state, indexed by State. It includes finished tasks
// that have not been evicted.
func (t *Tasks) Counts() [NumStates]uint64 { return t.counts }

// InMemory returns the number of tasks in memory and the total size of their specs, without stored
// payloads. It includes tasks that finished since the last checkpoint.
func (t *Tasks) InMemory() (tasks, specBytes int) { return t.slab.used, t.slab.bytes }

// Head returns the head of the shard's audit chain.
func (t *Tasks) Head() Head { return t.journal.head }

// NowMillis returns the ledger time, which is the latest timestamp of any applied command.
func (t *Tasks) NowMillis() int64 { return t.now }

// Summary returns a digest that is computed without reading any task. It covers the ledger time,
// the audit chain, the state counts and the checksum of finished tasks. Replicas that have applied
// the same log return the same value.
func (t *Tasks) Summary() uint64 {
	h := hashBytes(uint64(t.now), t.journal.head.Hash[:])
	h = mix(mix(h, t.journal.head.Seq), t.endedSum)
	for _, c := range t.counts {
		h = mix(h, c)
	}
	return t.digestExtras(h)
}

// Changed returns a digest of every task change since the last call or Restore. It covers task
// fields that the audit chain omits. Replicas get the same digest if they call it, and were
// restored, at the same log indexes.
func (t *Tasks) Changed() uint64 {
	h := t.changes
	t.changes = 0
	return h
}

// noteChanged adds the current command's changes to the Changed digest.
func (t *Tasks) noteChanged() {
	for _, i := range t.changed {
		t.stored.update(t.slab.at(i))
		h := t.slab.at(i).hash(t.changes)
		if x := t.slab.at(i).x; x != nil {
			t.row = x.append(t.row[:0])
			h = hashBytes(h, t.row)
		}
		t.changes = h
	}
	t.changed = t.changed[:0]
}

// hash mixes the entry's stored fields into h. Text fields contribute only their lengths, because
// the audit chain covers their content.
func (e *entry) hash(h uint64) uint64 {
	h = mix(h^binary.BigEndian.Uint64(e.id[:8]), binary.BigEndian.Uint64(e.id[8:]))
	h = mix(h^binary.BigEndian.Uint64(e.key[:8]), binary.BigEndian.Uint64(e.request[:8]))
	h = mix(h^uint64(e.state)^uint64(e.ended)<<8^uint64(e.guarantee)<<16^uint64(e.priority)<<24^uint64(e.attempts)<<32, e.epoch)
	h = mix(h^uint64(e.created), uint64(e.updated))
	h = mix(h^uint64(e.completed), uint64(e.notBefore))
	h = mix(h^uint64(e.ready), uint64(e.deadline))
	h = mix(h^uint64(e.leaseMs), uint64(len(e.agent))^uint64(len(e.err))<<32)
	if e.stored != nil {
		h = e.stored.hash(h)
	}
	if e.steps != nil {
		h = e.steps.hash(h)
	}
	if e.verdict != nil {
		h = hashBytes(h, e.verdict.append(nil))
	}
	return mix(h^uint64(len(e.result)), uint64(len(e.spec)))
}

// Digest hashes the logical state and reads every unfinished task to do so. Replicas that have
// applied the same log return the same value, regardless of when they checkpointed.
func (t *Tasks) Digest() uint64 {
	h := t.Summary()
	var buf []byte
	for w := t.order.from(TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			return h
		}
		if e := t.slab.at(it.place); !e.state.Terminal() {
			buf = e.appendRow(buf[:0])
			h = hashBytes(mix(h, binary.BigEndian.Uint64(e.id[8:])), buf)
		}
	}
}

// PeekKey is like [Tasks.Peek] for the task that has an idempotency key in a fleet.
func (t *Tasks) PeekKey(fleet, key string) (Task, bool, error) {
	hash := keyHash([]byte(fleet), []byte(key))
	if i := t.byKey.find(&hash); i != 0 {
		return t.Peek(t.slab.at(i).id)
	}
	if !t.keys.mayHave(&hash) {
		return Task{}, false, nil
	}
	for i := len(t.eras) - 1; i >= 0; i-- {
		b, ok, err := t.cold.Get(appendKeyKey(nil, t.eras[i].era, &hash))
		if err != nil {
			return Task{}, false, wrapCold(t.shard, err)
		}
		if !ok {
			continue
		}
		if len(b) != len(TaskID{}) {
			return Task{}, false, wrapCold(t.shard, fmt.Errorf("a key's row has %d bytes: %w", len(b), ErrMalformed))
		}
		// The row of an evicted task remains until the next checkpoint.
		if task, ok, err := t.Peek(TaskID(b)); ok || err != nil {
			return task, ok, err
		}
	}
	return Task{}, false, nil
}

// ColdBack is implemented by a [Cold] that supports reverse scans.
type ColdBack interface {
	// ScanBack is Scan in descending order.
	ScanBack(from, to []byte, fn func(key, value []byte) bool) error
}

// scanBack scans rows in descending order. If c does not implement ColdBack, scanBack buffers the
// whole range first.
func scanBack(c Cold, from, to []byte, fn func(key, value []byte) bool) error {
	if b, ok := c.(ColdBack); ok {
		return b.ScanBack(from, to, fn)
	}
	var rows []KV
	err := c.Scan(from, to, func(key, value []byte) bool {
		rows = append(rows, KV{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		return true
	})
	for _, r := range slices.Backward(rows) {
		if err != nil || !fn(r.Key, r.Value) {
			break
		}
	}
	return err
}

// ScanBack is like [Tasks.Scan] but lists the newest tasks first. To continue, set [Query].Before
// to the page's Next.
func (t *Tasks) ScanBack(q Query) (Page, error) {
	s := scan{t: t, q: &q, mem: t.order.before(q.Before), page: Page{Next: q.Before}}
	if len(q.States) > 0 && !slices.ContainsFunc(q.States, State.Terminal) {
		s.memoryBack(nil)
		return s.result()
	}
	from, to := q.endedRange()
	var w row
	err := scanBack(t.cold, from, to, func(key, value []byte) bool {
		if s.bad = checkRowKey(key); s.bad != nil {
			return false
		}
		id := TaskID(key[1:])
		if !s.memoryBack(&id) {
			return false
		}
		return s.row(&w, id, value)
	})
	if err = cmp.Or(err, s.bad); err != nil {
		return Page{}, wrapCold(t.shard, err)
	}
	if !s.page.More {
		s.memoryBack(nil)
	}
	return s.result()
}

// memoryBack visits in-memory tasks in descending order as far as downTo, or all of them if it is
// nil. It returns false when the page is full.
func (s *scan) memoryBack(downTo *TaskID) bool {
	for ; ; s.mem.item-- {
		it, ok := s.mem.peekBack()
		if !ok || downTo != nil && it.id.Compare(*downTo) < 0 || it.id.Compare(s.q.After) <= 0 {
			return true
		}
		if !s.entry(it) {
			return false
		}
	}
}

// before returns a cursor at the last item less than id. A zero id selects the last item.
func (o *order) before(id TaskID) walk {
	w := walk{o: o, run: len(o.runs) - 1}
	if !id.IsZero() {
		w.run = o.runOf(id)
	}
	if w.run < 0 {
		return w
	}
	r := o.runs[w.run]
	if w.item = int(r.count) - 1; !id.IsZero() {
		w.item = r.after(id) - 1
	}
	if w.item >= 0 && r.items[w.item].id == id {
		w.item--
	}
	return w
}

// peekBack returns the live item at or before the cursor, or false if there is none.
func (w *walk) peekBack() (orderItem, bool) {
	for w.run >= 0 {
		for r := w.o.runs[w.run]; w.item >= 0; w.item-- {
			if it := &r.items[w.item]; r.gone == 0 || w.o.places.at(it.place).id == it.id {
				return *it, true
			}
		}
		if w.run--; w.run >= 0 {
			w.item = int(w.o.runs[w.run].count) - 1
		}
	}
	return orderItem{}, false
}

// Kin is an unfinished task that has a parent or belongs to a session.
type Kin struct {
	ID, Parent TaskID
	State      State
	Role       Role
	After      []TaskID // declared dependencies
}

// KinOf selects the unfinished tasks of a fleet's session. If Session is empty, it selects all
// unfinished tasks that have a parent.
type KinOf struct{ Fleet, Session string }

// Kin lists the matching tasks with IDs greater than after, in ID order. It examines a bounded
// number of tasks. If more is true, call it again with next.
func (t *Tasks) Kin(of KinOf, after TaskID) (list []Kin, next TaskID, more bool) {
	next = after
	seen := 0
	for w := t.order.from(after); ; w.next() {
		it, ok := w.peek()
		if !ok {
			return list, next, false
		}
		if seen == scanTasks {
			return list, next, true
		}
		next = it.id
		seen++
		e := t.slab.at(it.place)
		if e.state.Terminal() || e.evicted() || e.flags&flagRelated == 0 || of.Session != "" && e.class.fleet != of.Fleet {
			continue
		}
		var v specView
		r := newReader(e.spec)
		v.read(&r)
		if of.Session != "" && string(v.session) != of.Session || of.Session == "" && v.parent.IsZero() {
			continue
		}
		k := Kin{ID: e.id, Parent: v.parent, State: e.state}
		if e.x != nil {
			k.Role = e.x.Role
		}
		for b := v.after; len(b) > 0; b = b[len(TaskID{}):] {
			k.After = append(k.After, TaskID(b))
		}
		list = append(list, k)
	}
}

// Waiting is the number and the encoded size of a fleet's tasks that are submitted, awaiting approval or ready.
// It is derived from the tasks, and no command depends on it.
type Waiting struct{ Tasks, Bytes int64 }

// waitingIndex holds a shard's [Waiting] by fleet.
type waitingIndex struct {
	byFleet   map[string]*Waiting
	lastFleet string // caches one lookup, because consecutive commands mostly share a fleet
	last      *Waiting
}

// maxIdleFleets is the size of a waitingIndex above which it forgets fleets that have no waiting task.
const maxIdleFleets = 1024

func (x *waitingIndex) of(fleet string) *Waiting {
	if x.last != nil && x.lastFleet == fleet {
		return x.last
	}
	if len(x.byFleet) > maxIdleFleets && x.last.Tasks == 0 {
		delete(x.byFleet, x.lastFleet)
	}
	if x.lastFleet, x.last = fleet, x.byFleet[fleet]; x.last == nil {
		if x.last = new(Waiting); x.byFleet == nil {
			x.byFleet = map[string]*Waiting{}
		}
		x.byFleet[fleet] = x.last
	}
	return x.last
}

// update counts or uncounts a task after its state was set.
func (x *waitingIndex) update(e *entry) {
	waits := e.state == StateReady || e.state == StateSubmitted || e.state == StateAwaitingApproval
	if !waits && e.waiting == 0 {
		return
	}
	w := x.of(e.class.fleet)
	if e.waiting != 0 {
		w.Tasks, w.Bytes, e.waiting = w.Tasks-1, w.Bytes-int64(e.waiting), 0
	}
	if waits {
		if e.waiting = uint32(e.specBytes()); e.x != nil {
			e.waiting += uint32(len(e.x.Terms.Snapshot))
		}
		w.Tasks, w.Bytes = w.Tasks+1, w.Bytes+int64(e.waiting)
	}
}

// Waiting returns the waiting tasks of one fleet, or of every fleet if fleet is empty. It omits the leased tasks,
// which the caller lists because most leases are not in the log.
func (t *Tasks) Waiting(fleet string, leased []TaskID) map[string]Waiting {
	out := map[string]Waiting{}
	if fleet == "" {
		for name, w := range t.waiting.byFleet {
			out[name] = *w
		}
	} else if w := t.waiting.byFleet[fleet]; w != nil {
		out[fleet] = *w
	}
	for k := range leased {
		i := t.byID.find((*[16]byte)(&leased[k]))
		if i == 0 {
			continue
		}
		if e := t.slab.at(i); e.waiting != 0 && (fleet == "" || e.class.fleet == fleet) {
			w := out[e.class.fleet]
			out[e.class.fleet] = Waiting{w.Tasks - 1, w.Bytes - int64(e.waiting)}
		}
	}
	return out
}

// MayHaveKey reports whether a task may have an idempotency key. It reads no checkpoint, and only false is certain.
func (t *Tasks) MayHaveKey(fleet, key string) bool {
	hash := keyHash([]byte(fleet), []byte(key))
	_, isID := idInKey([]byte(key))
	return isID || t.keys.mayHave(&hash)
}

// The functions below report resource usage to the node, which decides when to write a checkpoint and
// which work to admit. No command depends on them.

// deletedRowBytes approximates the keys and fixed fields of a task's rows.
const deletedRowBytes = 192

// Unsaved describes the changes since the last Freeze.
type Unsaved struct {
	Tasks      int   // changed tasks, which all stay in memory
	FreedBytes int64 // approximate size of the evicted tasks and expired tombstones, before compression
	Erased     bool  // a task was erased; see [Tasks.Purgeable]
}

// Unsaved returns the changes that the next checkpoint will write.
func (t *Tasks) Unsaved() Unsaved {
	return Unsaved{len(t.dirty), t.payloads.freedBytes, len(t.payloads.purged) > 0}
}

// HasReservation reports whether a request repeats a held or queued reservation, and so adds none.
func (t *Tasks) HasReservation(c *Reserve) bool {
	x := c.Reservation
	return t.booked.byID[c.ID] != nil ||
		slices.ContainsFunc(t.booked.spaces[x.space()].candidates(&x), func(b *booking) bool { return b.same(&x) })
}

// DiskBytes estimates the size of a task's rows and payloads before compression. The payloads need not be loaded.
func (t *Task) DiskBytes() int64 {
	s := &t.Spec
	n := deletedRowBytes + len(s.Key) + len(s.Description) + len(s.Input) + len(s.Context) + len(t.Result)
	if t.unloaded != nil {
		for _, ref := range t.unloaded.refs {
			n += int(ref.size)
		}
	}
	return int64(n) + t.Steps.Bytes + t.Steps.FileBytes + int64(t.Steps.Count)*deletedRowBytes
}
