package task

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Task reads one task with its payloads, from memory or from the checkpoint.
func (t *Tasks) Task(id shard.TaskID) (Task, bool, error) {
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
func (t *Tasks) Peek(id shard.TaskID) (Task, bool, error) {
	e, err := t.peekEntry(id)
	if e == nil {
		return Task{}, false, wrapCold(t.shard, err)
	}
	return t.inMemory(e), true, nil
}

func (t *Tasks) fromRow(w *row) Task {
	task := w.task()
	if t.tracksOrigins() {
		e := w.e
		e.class = &class{fleet: task.Spec.Fleet, capability: task.Spec.Action + ":" + task.Spec.Target}
		task.ReachedMillis = t.reachedMillis(&e)
		task.OnlyDoubted = t.wasOnlyDoubted(&e)
	}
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
	task.ReachedMillis = t.reachedMillis(e)
	task.OnlyDoubted = t.wasOnlyDoubted(e)
	t.attachFields(&task, e.stored, AllPayloads)
	return task
}

// LiveKey returns the ID of the unfinished or in-memory task that has the given idempotency key, or whose ID is
// the key. It returns zero if there is none, or if it cannot be read.
func (t *Tasks) LiveKey(fleet, key string) shard.TaskID {
	k := wire.KeyHash([]byte(fleet), []byte(key))
	if i := t.byKey.find(&k); i != 0 {
		return t.slab.at(i).id
	}
	if t.stubs.count > 0 && t.keys.mayHave(&k) {
		if task, found, _ := t.PeekKey(fleet, key); found && !task.State.Terminal() {
			return task.ID
		}
	}
	if id, ok := idInKey([]byte(key)); ok {
		if e := t.peekIndexed(&id); e != nil && e.class.fleet == fleet {
			return id
		}
	}
	return shard.TaskID{}
}

// Live calls fn for each unfinished task in ID order until fn returns false. It reads no rows.
func (t *Tasks) Live(fn func(Brief) bool) {
	for x := range t.indexedAfter(shard.TaskID{}) {
		if x.stub != nil && !fn(x.stub.Unpack()) || x.entry != nil && !x.entry.state.Terminal() && !fn(x.entry.brief()) {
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

// scanReadCost is the share of scanTasks that reading the row of a stub uses.
const scanReadCost = 16

// Scan returns one page of the tasks that match q, in ID order. It examines a bounded number of
// tasks and returns a cursor for the next page.
func (t *Tasks) Scan(q Query) (Page, error) { return t.Count(q, nil) }

// Count is like [Tasks.Scan], but passes the fleet and state of each matching task to count instead
// of copying the task into the page. A nil count makes it a Scan.
func (t *Tasks) Count(q Query, count func(fleet string, s shard.State)) (Page, error) {
	s := t.newScan(&q, false)
	s.count = count
	return s.run()
}

func (t *Tasks) newScan(q *Query, descending bool) *scan {
	s := &scan{t: t, q: q, budget: cmp.Or(t.low.scanTasks, scanTasks)}
	if descending {
		s.page.Next = q.Before
		s.mem = taskWalk{entries: t.order.before(q.Before), stubs: t.stubs.before(q.Before), descending: true}
	} else {
		s.page.Next = q.After
		s.mem = taskWalk{entries: t.order.from(q.After), stubs: t.stubs.from(q.After)}
	}
	return s
}

// run fills the page.
func (s *scan) run() (Page, error) {
	t, q := s.t, s.q
	scanRows := shard.Cold.Scan
	if s.mem.descending {
		scanRows = scanBack
	}
	if !q.selectsState(shard.StateReady) && !q.selectsState(shard.StateSubmitted) && !q.selectsState(shard.StateAwaitingApproval) {
		s.mem.stubs = stubWalk{}
	}
	if len(q.States) > 0 && !slices.ContainsFunc(q.States, shard.State.Terminal) {
		s.memory(nil) // every unfinished task has an entry or a stub
		return s.result()
	}
	from, to := q.endedRange()
	var w row
	err := scanRows(t.cold, from, to, func(key, value []byte) bool {
		if s.bad = checkRowKey(key); s.bad != nil {
			return false
		}
		id := shard.TaskID(key[1:])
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
	if err := s.readPaged(); err != nil {
		return Page{}, wrapCold(s.t.shard, err)
	}
	for i := 0; i < len(s.page.Tasks) && !s.q.Peek; i++ {
		if err := s.page.Tasks[i].Load(AllPayloads); err != nil {
			return Page{}, err
		}
	}
	return s.page, nil
}

// readPaged adds the matches among s.paged. It follows the scan of rows, because Cold need not be reentrant.
func (s *scan) readPaged() error {
	if len(s.paged) == 0 {
		return nil
	}
	for _, id := range s.paged {
		e, err := s.t.peekEntry(id)
		if err != nil {
			return err
		}
		if e != nil {
			s.entry(e)
		}
	}
	slices.SortStableFunc(s.page.Tasks, func(a, b Task) int { return a.ID.Compare(b.ID) })
	if s.mem.descending {
		slices.Reverse(s.page.Tasks)
	}
	return nil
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
	t     *Tasks
	q     *Query
	mem   taskWalk
	paged []shard.TaskID // stubs that may match
	page  Page
	seen  int
	bad   error

	count  func(fleet string, s shard.State) // if set, receives the matches in place of the page
	filter scanFilter                        // may be nil
	budget int                               // limit of seen
}

// scanFilter sees the tasks that a scan's query selects, and reports whether to keep each. A stub that it keeps is
// read, and passed to it again as an entry.
type scanFilter interface {
	entry(*entry) bool
	row(*row) bool
	stub(*stub) bool
}

// full reports whether the page has reached a limit, and sets page.More accordingly.
func (s *scan) full() bool {
	s.page.More = s.seen >= s.budget || s.q.Limit > 0 && len(s.page.Tasks)+len(s.paged) >= s.q.Limit
	return s.page.More
}

// memory visits entries and stubs as far as last, or all of them if it is nil. It returns false when
// the page is full.
func (s *scan) memory(last *shard.TaskID) bool {
	beyond := 1
	if s.mem.descending {
		beyond = -1
	}
	for {
		x, ok := s.mem.peek()
		if !ok || last != nil && x.id.Compare(*last) == beyond || !s.q.covers(x.id) {
			return true
		}
		if s.full() {
			return false
		}
		s.page.Next = x.id
		s.seen++
		if x.stub != nil {
			s.stub(x.stub)
		} else {
			s.entry(x.entry)
		}
		s.mem.skip(x)
	}
}

func (q *Query) covers(id shard.TaskID) bool {
	return id.Compare(q.After) > 0 && (q.Before.IsZero() || id.Compare(q.Before) < 0)
}

func (s *scan) entry(e *entry) {
	switch {
	case e.evicted() || !s.q.selects(e):
	case s.filter != nil && !s.filter.entry(e):
	case s.count != nil:
		s.count(e.class.fleet, e.state)
	default:
		s.page.Tasks = append(s.page.Tasks, s.t.inMemory(e))
	}
}

func (s *scan) stub(x *stub) {
	switch q := s.q; {
	case !q.maySelect(x):
	case s.filter != nil && !s.filter.stub(x):
	case s.count != nil && cmp.Or(q.Action, q.Target, q.Agent, q.Session, q.Customer) == "" && q.Parent.IsZero():
		s.count(x.shared.Fleet, x.shared.State)
	default:
		s.paged = append(s.paged, x.ID)
		s.seen += scanReadCost
	}
}

// maySelect is false if a stub proves that its task does not match.
func (q *Query) maySelect(x *stub) bool {
	b := x.shared
	switch {
	case !q.selectsState(b.State), q.Fleet != "" && q.Fleet != b.Fleet:
	case !strings.HasPrefix(b.Capability, q.Action), !strings.HasSuffix(b.Capability, q.Target):
	case q.Agent != "" && !x.mayHaveAgent(q.Agent), q.Session != "" && nameTag(q.Session) != x.session:
	case q.Customer != "" && !x.mayHaveCustomer(q.Customer), q.NoParent && x.has(traitParent):
	case !q.Parent.IsZero() && (!x.has(traitParent) || !b.Parent.IsZero() && b.Parent != q.Parent): // a hook's brief has no parent
	default:
		return q.Ready == nil || b.State != shard.StateReady || q.Ready(&x.ID)
	}
	return false
}

// row visits one checkpoint row. It returns false when the page is full or the row is corrupt.
func (s *scan) row(w *row, id shard.TaskID, value []byte) bool {
	if s.t.byID.find((*[16]byte)(&id)) != 0 || s.t.stubs.find(id) != nil {
		return true // the entry or stub is authoritative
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
	case s.filter != nil && !s.filter.row(w):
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
		q.Ready != nil && e.state == shard.StateReady && !q.Ready(&e.id) {
		return false
	}
	if bySpec := q.Session != "" || q.Customer != "" || q.NoParent; !bySpec && q.Parent.IsZero() {
		return true
	}
	var v specView
	r := wire.NewReader(e.spec)
	v.read(&r)
	return q.selectsRelatives(&v)
}

func (q *Query) selectsRelatives(v *specView) bool {
	if q.NoParent && !v.parent.IsZero() {
		return false
	}
	if q.Customer != "" && q.Customer != string(v.customer()) {
		return false
	}
	return (q.Session == "" || q.Session == string(v.session)) && (q.Parent.IsZero() || q.Parent == v.parent)
}

func (q *Query) selectsRow(w *row) bool {
	is := func(want string, have []byte) bool { return want == "" || want == string(have) }
	return q.selectsState(w.e.state) && is(q.Fleet, w.v.fleet) && (q.Action == "" || ActionCovers(q.Action, string(w.v.action))) && is(q.Target, w.v.target) &&
		is(q.Agent, w.agent) && q.selectsRelatives(&w.v)
}

func (q *Query) selectsState(s shard.State) bool {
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
func (t *Tasks) Counts() [shard.NumStates]uint64 { return t.counts }

// InMemory returns the number of tasks in memory and the total size of their specs, without stored
// payloads. It includes tasks that finished since the last checkpoint, but not those of [Tasks.Paging].
func (t *Tasks) InMemory() (tasks, specBytes int) { return t.slab.used, t.slab.bytes }

// Head returns the head of the shard's audit chain.
func (t *Tasks) Head() shard.Head { return t.journal.Head }

// NowMillis returns the ledger time, which is the latest timestamp of any applied command.
func (t *Tasks) NowMillis() int64 { return t.now }

// Summary returns a digest that is computed without reading any task. It covers the ledger time,
// the audit chain, the state counts and the checksum of finished tasks. Replicas that have applied
// the same log return the same value.
func (t *Tasks) Summary() uint64 {
	h := wire.HashBytes(uint64(t.now), t.journal.Head.Hash[:])
	h = wire.Mix(wire.Mix(h, t.journal.Head.Seq), t.endedSum)
	for _, c := range t.counts {
		h = wire.Mix(h, c)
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
		t.summaries.update(t.slab.at(i))
		h := t.slab.at(i).hash(t.changes)
		if x := t.slab.at(i).x; x != nil {
			t.row = x.append(t.row[:0])
			h = wire.HashBytes(h, t.row)
		}
		t.changes = h
	}
	t.changed = t.changed[:0]
}

// hash mixes the entry's stored fields into h. Text fields contribute only their lengths, because
// the audit chain covers their content.
func (e *entry) hash(h uint64) uint64 {
	h = wire.Mix(h^binary.BigEndian.Uint64(e.id[:8]), binary.BigEndian.Uint64(e.id[8:]))
	h = wire.Mix(h^binary.BigEndian.Uint64(e.key[:8]), binary.BigEndian.Uint64(e.request[:8]))
	h = wire.Mix(h^uint64(e.state)^uint64(e.ended)<<8^uint64(e.guarantee)<<16^uint64(e.priority)<<24^uint64(e.attempts)<<32, e.epoch)
	h = wire.Mix(h^uint64(e.created), uint64(e.updated))
	h = wire.Mix(h^uint64(e.completed), uint64(e.notBefore))
	h = wire.Mix(h^uint64(e.ready), uint64(e.deadline))
	h = wire.Mix(h^uint64(e.leaseMs), uint64(len(e.agent))^uint64(len(e.err))<<32)
	if e.stored != nil {
		h = e.stored.hash(h)
	}
	if e.steps != nil {
		h = e.steps.hash(h)
	}
	if e.cause != 0 {
		h = wire.Mix(h, uint64(e.cause))
	}
	if e.patch != nil {
		h = wire.Mix(h, uint64(len(*e.patch)))
	}
	if e.verdict != nil {
		h = wire.HashBytes(h, e.verdict.append(nil))
	}
	return wire.Mix(h^uint64(len(e.result)), uint64(len(e.spec)))
}

// Digest hashes the logical state and reads every unfinished task to do so. Replicas that have
// applied the same log return the same value, regardless of when they checkpointed.
func (t *Tasks) Digest() uint64 {
	h := t.Summary()
	var buf []byte
	for x := range t.indexedAfter(shard.TaskID{}) {
		if e := t.peekIndexed(&x.id); e != nil && !e.state.Terminal() {
			buf = e.appendRow(buf[:0])
			h = wire.HashBytes(wire.Mix(h, binary.BigEndian.Uint64(e.id[8:])), buf)
		}
	}
	return h
}

// PeekKey is like [Tasks.Peek] for the task that has an idempotency key in a fleet.
func (t *Tasks) PeekKey(fleet, key string) (Task, bool, error) {
	return t.peekKey(wire.KeyHash([]byte(fleet), []byte(key)))
}

func (t *Tasks) peekKey(hash [16]byte) (Task, bool, error) {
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
		if len(b) != len(shard.TaskID{}) {
			return Task{}, false, wrapCold(t.shard, fmt.Errorf("a key's row has %d bytes: %w", len(b), wire.ErrMalformed))
		}
		// The row of an evicted task remains until the next checkpoint.
		if task, ok, err := t.Peek(shard.TaskID(b)); ok || err != nil {
			return task, ok, err
		}
	}
	return Task{}, false, nil
}

// ColdBack is implemented by a [shard.Cold] that supports reverse scans.
type ColdBack interface {
	// ScanBack is Scan in descending order.
	ScanBack(from, to []byte, fn func(key, value []byte) bool) error
}

// scanBack scans rows in descending order. If c does not implement ColdBack, scanBack buffers the
// whole range first.
func scanBack(c shard.Cold, from, to []byte, fn func(key, value []byte) bool) error {
	if b, ok := c.(ColdBack); ok {
		return b.ScanBack(from, to, fn)
	}
	var rows []shard.KV
	err := c.Scan(from, to, func(key, value []byte) bool {
		rows = append(rows, shard.KV{Key: bytes.Clone(key), Value: bytes.Clone(value)})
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
	return t.newScan(&q, true).run()
}

// before returns a cursor at the last item less than id. A zero id selects the last item.
func (o *order) before(id shard.TaskID) walk {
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
	ID, Parent shard.TaskID
	State      shard.State
	Role       Role
	After      []shard.TaskID // declared dependencies
}

// KinOf selects the unfinished tasks of a fleet's session. If Session is empty, it selects all
// unfinished tasks that have a parent.
type KinOf struct{ Fleet, Session string }

// Kin is like [Tasks.ScanKin], but ends the list at a task that it cannot read.
func (t *Tasks) Kin(of KinOf, after shard.TaskID) (list []Kin, next shard.TaskID, more bool) {
	list, next, more, _ = t.ScanKin(of, after)
	return list, next, more
}

// ScanKin lists the matching tasks with IDs greater than after, in ID order. It examines a bounded
// number of tasks. If more is true, call it again with next.
func (t *Tasks) ScanKin(of KinOf, after shard.TaskID) (list []Kin, next shard.TaskID, more bool, err error) {
	next = after
	seen, session := 0, nameTag(of.Session)
	for x := range t.indexedAfter(after) {
		if seen >= cmp.Or(t.low.scanTasks, scanTasks) {
			return list, next, true, nil
		}
		next = x.id
		seen++
		e := x.entry
		switch s := x.stub; {
		case s == nil, of.Session == "" && !s.has(traitParent), of.Session != "" && s.session != session:
		case of.Session == "" && !s.has(traitTxn):
			list = append(list, Kin{ID: s.ID, Parent: s.shared.Parent, State: s.shared.State})
		default:
			seen += scanReadCost
			if e, err = t.peekEntry(s.ID); err != nil {
				return list, next, false, wrapCold(t.shard, err)
			}
		}
		if e == nil || e.state.Terminal() || e.evicted() || e.flags&flagRelated == 0 || of.Session != "" && e.class.fleet != of.Fleet {
			continue
		}
		var v specView
		r := wire.NewReader(e.spec)
		v.read(&r)
		if of.Session != "" && string(v.session) != of.Session || of.Session == "" && v.parent.IsZero() {
			continue
		}
		k := Kin{ID: e.id, Parent: v.parent, State: e.state}
		if e.x != nil {
			k.Role = e.x.Role
		}
		for b := v.after; len(b) > 0; b = b[len(shard.TaskID{}):] {
			k.After = append(k.After, shard.TaskID(b))
		}
		list = append(list, k)
	}
	return list, next, false, nil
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
	waits := e.waits()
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
func (t *Tasks) Waiting(fleet string, leased []shard.TaskID) map[string]Waiting {
	out := map[string]Waiting{}
	if fleet == "" {
		for name, w := range t.waiting.byFleet {
			out[name] = *w
		}
	} else if w := t.waiting.byFleet[fleet]; w != nil {
		out[fleet] = *w
	}
	for k := range leased {
		owner, size := "", uint32(0)
		if i := t.byID.find((*[16]byte)(&leased[k])); i != 0 {
			owner, size = t.slab.at(i).class.fleet, t.slab.at(i).waiting
		} else if s := t.stubs.find(leased[k]); s != nil {
			owner, size = s.shared.Fleet, s.waiting
		}
		if size != 0 && (fleet == "" || owner == fleet) {
			out[owner] = Waiting{out[owner].Tasks - 1, out[owner].Bytes - int64(size)}
		}
	}
	return out
}

// MayHaveKey reports whether a task of this shard or of a later owner may have an idempotency key.
// It reads no checkpoint, and only false is certain.
func (t *Tasks) MayHaveKey(fleet, key string) bool {
	hash := wire.KeyHash([]byte(fleet), []byte(key))
	_, isID := idInKey([]byte(key))
	return isID || t.keys.mayHave(&hash) || t.moved([]byte(fleet), []byte(key))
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
	return Unsaved{len(t.dirty), t.store.payloads.freedBytes, len(t.store.payloads.purged) > 0}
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

func idInKey(key []byte) (shard.TaskID, bool) { return wire.ParseID(key) }
