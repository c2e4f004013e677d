package task

import (
	"iter"
	"slices"
	"sort"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// stub is all that stays in memory of a task that is paged out: the scheduler's summary, and enough to skip
// the task in a search. See store_paging.go.
type stub struct {
	PackedBrief
	waiting uint32 // entry.waiting
	session uint16 // see nameTag
	agent   uint8  // see agentTag
	traits  traits
}

// traits tell the searches that cover a whole shard which rows to read.
type traits uint8

const (
	traitTxn      traits = 1 << iota // has a Txn
	traitParent                      // its spec has a parent
	traitLinked                      // see entry.linked
	traitLimited                     // see entry.limited
	traitQuestion                    // has an open question
	traitTimed                       // a clock step may change it
	traitUnshared                    // its brief needed an allocation
	traitError                       // has an error
)

// nameTag is a short hash of a name. Unequal tags prove that names differ.
func nameTag[T string | []byte](name T) uint16 {
	if len(name) == 0 {
		return 0
	}
	return uint16(wire.HashBytes(0, []byte(name))>>48) | 1
}

// A stub has no room for a third tag, so the customer shares the byte of the agent, which most waiting tasks lack.
// Without a customer, the byte is the agent's nameTag: odd, or 0. With one, it is even and has these parts.
const (
	tagHasAgent  = 1 << 1
	customerTags = 63 // the upper six bits are never 0
)

func customerTag[T string | []byte](customer T) uint8 {
	return uint8(1+nameTag(customer)>>1%customerTags) << 2
}

func agentTag(agent string, customer []byte) uint8 {
	switch {
	case len(customer) == 0:
		return uint8(nameTag(agent))
	case agent == "":
		return customerTag(customer)
	}
	return customerTag(customer) | tagHasAgent
}

func (s *stub) mayHaveAgent(agent string) bool {
	if s.agent&1 == 0 {
		return s.agent&tagHasAgent != 0
	}
	return s.agent == uint8(nameTag(agent))
}

func (s *stub) mayHaveCustomer(customer string) bool {
	return s.agent&^tagHasAgent == customerTag(customer)
}

func (s *stub) has(t traits) bool { return s.traits&t != 0 }

func (s *stub) set(t traits, has bool) {
	if has {
		s.traits |= t
	}
}

// Estimates of a stub's memory, including that in the leader's lease table and scheduler.
const (
	stubBytes         = 192
	stubHistoryBytes  = 192 // the lease table's record of attempts or affinity
	stubUnsharedBytes = 384
)

func (s *stub) bytes() int64 {
	n, b := stubBytes, s.shared
	if b.Attempts > 0 || b.Affinity != "" || !b.Parent.IsZero() {
		n += stubHistoryBytes
	}
	if s.has(traitUnshared) {
		n += stubUnsharedBytes + len(b.Affinity) + len(b.ancestors)
	}
	return int64(n)
}

// stubIndex holds stubs in ID order. It has no hash table, which would add a third to its size.
type stubIndex struct {
	runs    [][]stub // none is empty
	began   []int64  // for each run, an upper bound on entry.waitBegan
	shared  []bool   // for each run, whether a Backlog may still read it
	count   int
	bytes   int64
	updated int64 // no stub has a later entry.updated
	packer  BriefPacker

	runStubs int // a run of this size is split
}

const (
	maxStubRun    = 256
	stubRunGrowth = 16 // a full run grows by this many stubs, because doubling would waste memory
)

// search returns the position of the first stub whose ID is at least id. If there is none, run is len(x.runs).
func (x *stubIndex) search(id shard.TaskID) (run, at int) {
	reaches := func(k int) bool { return x.runs[k][len(x.runs[k])-1].ID.Compare(id) >= 0 }
	if n := len(x.runs); n == 0 || !reaches(n-1) { // the usual case for a new task
		return n, 0
	}
	run = sort.Search(len(x.runs), reaches)
	r := x.runs[run]
	return run, sort.Search(len(r), func(i int) bool { return r[i].ID.Compare(id) >= 0 })
}

// find returns a task's stub, or nil. The pointer is valid until the index changes.
func (x *stubIndex) find(id shard.TaskID) *stub {
	if run, at := x.search(id); run < len(x.runs) && x.runs[run][at].ID == id {
		return &x.runs[run][at]
	}
	return nil
}

// add inserts the stub of a task that has none. v is its decoded spec.
func (x *stubIndex) add(e *entry, v *specView, hasError bool) {
	packed, allocated := x.packer.Pack(e.brief())
	s := stub{PackedBrief: packed, waiting: e.waiting, session: nameTag(v.session), agent: agentTag(e.agent, v.customer())}
	s.set(traitTxn, e.x != nil)
	s.set(traitParent, !v.parent.IsZero())
	s.set(traitLinked, e.linked())
	s.set(traitLimited, e.limited())
	s.set(traitQuestion, e.hasQuestion())
	s.set(traitTimed, e.timed())
	s.set(traitUnshared, allocated)
	s.set(traitError, hasError)
	x.updated = max(x.updated, e.updated)
	x.insert(s, e.waitBegan())
}

func (x *stubIndex) insert(s stub, began int64) {
	x.count++
	x.bytes += s.bytes()
	run, at := x.search(s.ID)
	if len(x.runs) == 0 {
		x.runs = [][]stub{nil}
		x.began = []int64{noWait}
		x.shared = []bool{false}
	} else if run == len(x.runs) {
		run, at = run-1, len(x.runs[run-1])
	}
	r := x.runForUpdate(run)
	if len(r) == cap(r) {
		r = append(make([]stub, 0, len(r)+stubRunGrowth), r...)
	}
	r = slices.Insert(r, at, s)
	x.runs[run] = r
	x.began[run] = max(x.began[run], began)
	if len(r) == x.runStubs {
		half := x.runStubs/2 - 1 // fills a size class of the allocator
		x.runs = slices.Insert(x.runs, run, slices.Clone(r[:half]))
		x.began = slices.Insert(x.began, run, x.began[run])
		x.shared = slices.Insert(x.shared, run, false)
		x.runs[run+1] = slices.Delete(r, 0, half)
		if run+2 < len(x.runs) { // only the last run is likely to fill again
			x.runs[run+1] = slices.Clone(x.runs[run+1])
		}
	}
}

// remove deletes a stub that exists, and returns it.
func (x *stubIndex) remove(id shard.TaskID) stub {
	run, at := x.search(id)
	s := x.runs[run][at]
	x.count--
	x.bytes -= s.bytes()
	switch r := slices.Delete(x.runForUpdate(run), at, at+1); {
	case len(r) == 0:
		x.runs = slices.Delete(x.runs, run, run+1)
		x.began = slices.Delete(x.began, run, run+1)
		x.shared = slices.Delete(x.shared, run, run+1)
	case len(r) < cap(r)/3:
		x.runs[run] = slices.Clone(r)
	default:
		x.runs[run] = r
	}
	return s
}

// share returns the current runs, which no later change affects.
func (x *stubIndex) share() [][]stub {
	for run := range x.shared {
		x.shared[run] = true
	}
	return slices.Clone(x.runs)
}

// runForUpdate returns a run for modification, after copying it if it is shared.
func (x *stubIndex) runForUpdate(run int) []stub {
	if x.shared[run] {
		x.runs[run] = slices.Clone(x.runs[run])
		x.shared[run] = false
	}
	return x.runs[run]
}

// stubWalk is a cursor into a stubIndex. Any change to the index invalidates it. The zero value is at its end.
type stubWalk struct {
	runs    [][]stub
	run, at int
}

// from returns a cursor at the first stub greater than id.
func (x *stubIndex) from(id shard.TaskID) stubWalk {
	w := stubWalk{runs: x.runs}
	w.run, w.at = x.search(id)
	if s := w.peek(); s != nil && s.ID == id {
		w.next()
	}
	return w
}

// before returns a cursor at the last stub less than id. A zero id selects the last stub.
func (x *stubIndex) before(id shard.TaskID) stubWalk {
	w := stubWalk{runs: x.runs, run: len(x.runs)}
	if !id.IsZero() {
		w.run, w.at = x.search(id)
	}
	w.back()
	return w
}

// peek returns the stub at the cursor, or nil beyond either end.
func (w *stubWalk) peek() *stub {
	if w.at < 0 || w.run == len(w.runs) {
		return nil
	}
	return &w.runs[w.run][w.at]
}

func (w *stubWalk) next() {
	w.at++
	if w.at == len(w.runs[w.run]) {
		w.run, w.at = w.run+1, 0
	}
}

func (w *stubWalk) back() {
	w.at--
	if w.at < 0 && w.run > 0 {
		w.run, w.at = w.run-1, len(w.runs[w.run-1])-1
	}
}

// indexed is a task that has either an entry or a stub.
type indexed struct {
	id    shard.TaskID
	entry *entry
	stub  *stub
}

// taskWalk merges the entries and the stubs in ID order.
type taskWalk struct {
	entries    walk
	stubs      stubWalk
	descending bool
}

// peek returns the task at the cursor, or false at the end.
func (w *taskWalk) peek() (_ indexed, ok bool) {
	var it orderItem
	if w.descending {
		it, ok = w.entries.peekBack()
	} else {
		it, ok = w.entries.peek()
	}
	if s := w.stubs.peek(); s != nil && (!ok || (s.ID.Compare(it.id) > 0) == w.descending) {
		return indexed{id: s.ID, stub: s}, true
	}
	if !ok {
		return indexed{}, false
	}
	return indexed{id: it.id, entry: w.entries.o.places.at(it.place)}, true
}

// skip moves past the task that peek returned.
func (w *taskWalk) skip(x indexed) {
	switch {
	case x.stub != nil && w.descending:
		w.stubs.back()
	case x.stub != nil:
		w.stubs.next()
	case w.descending:
		w.entries.item--
	default:
		w.entries.next()
	}
}

// indexedAfter yields the entries and stubs with IDs greater than after, in order. The loop must not call
// [Tasks.find], which may page a task in.
func (t *Tasks) indexedAfter(after shard.TaskID) iter.Seq[indexed] {
	return func(yield func(indexed) bool) {
		w := taskWalk{entries: t.order.from(after), stubs: t.stubs.from(after)}
		for x, ok := w.peek(); ok && yield(x); x, ok = w.peek() {
			w.skip(x)
		}
	}
}
