package ledger

import (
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
