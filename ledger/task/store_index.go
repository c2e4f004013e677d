package task

import (
	"encoding/binary"
	"slices"
	"sort"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// table maps 16-byte names to slab indexes. It is split into partitions that grow independently,
// because growing a single table of 250,000 names would stall Apply for 20 to 40 ms.
//
// Tasks created at about the same time share a partition, which keeps the active slots in the CPU
// cache. A lookup by idempotency key must search every partition (about 5 µs), but only keys that
// pass the Bloom filter need one.
type table struct {
	parts  [tableParts]part
	byKey  bool // keyed by idempotency key hash instead of ID
	places *slab
}

// part is an open-addressing hash table with linear probing and backward-shift deletion. Each slot
// holds 32 bits of the hash, so a probe rarely reads a non-matching entry.
//
// Compared with a map[[16]byte]uint32, lookups take half the time and names are not stored twice.
type part struct {
	slots []tableSlot // the length is a power of two
	count int
}

type tableSlot struct{ tag, place uint32 } // place 0: empty

const (
	tablePartBits = 6
	tablePartTime = 6 // IDs from the same 2⁶ ms interval share a partition
	tableParts    = 1 << tablePartBits
	minPart       = 16 // slots
)

func newTable(places *slab, byKey bool) table {
	t := table{byKey: byKey, places: places}
	slots := make([]tableSlot, tableParts*minPart)
	for i := range t.parts {
		t.parts[i].slots = slots[i*minPart : (i+1)*minPart : (i+1)*minPart]
	}
	return t
}

// count returns the number of entries.
func (t *table) count() (n int) {
	for i := range t.parts {
		n += t.parts[i].count
	}
	return n
}

// part returns the partition for a task ID.
func (t *table) part(id *shard.TaskID) *part {
	return &t.parts[binary.BigEndian.Uint64(id[:])>>tablePartTime*wire.MixA>>(64-tablePartBits)]
}

// tagOf hashes a name: IDs end in random bits, keys are digests.
func tagOf(name *[16]byte) uint32 {
	return uint32(wire.Mix(binary.LittleEndian.Uint64(name[:]), binary.LittleEndian.Uint64(name[8:])) >> 32)
}

func (t *table) name(place uint32) *[16]byte {
	e := t.places.at(place)
	if t.byKey {
		return &e.key
	}
	return (*[16]byte)(&e.id)
}

// find returns the slab index for name, or 0 if it is absent.
func (t *table) find(name *[16]byte) uint32 {
	tag := tagOf(name)
	if !t.byKey {
		return t.findIn(t.part((*shard.TaskID)(name)), name, tag)
	}
	for i := range t.parts {
		if place := t.findIn(&t.parts[i], name, tag); place != 0 {
			return place
		}
	}
	return 0
}

func (t *table) findIn(p *part, name *[16]byte, tag uint32) uint32 {
	mask := uint32(len(p.slots) - 1)
	for i := tag & mask; ; i = (i + 1) & mask {
		s := p.slots[i]
		if s.place == 0 {
			return 0
		}
		if s.tag == tag && *t.name(s.place) == *name {
			return s.place
		}
	}
}

// add inserts the entry at slab index place. Its name must not be present.
func (t *table) add(place uint32) {
	tag := tagOf(t.name(place))
	p := t.part(&t.places.at(place).id)
	if p.count*4 >= len(p.slots)*3 {
		p.grow()
	}
	p.count++
	p.insert(tableSlot{tag: tag, place: place})
}

func (p *part) insert(s tableSlot) {
	mask := uint32(len(p.slots) - 1)
	i := s.tag & mask
	for p.slots[i].place != 0 {
		i = (i + 1) & mask
	}
	p.slots[i] = s
}

func (p *part) grow() {
	old := p.slots
	p.slots = make([]tableSlot, 2*len(old))
	for _, s := range old {
		if s.place != 0 {
			p.insert(s)
		}
	}
}

// remove deletes the entry at slab index place.
func (t *table) remove(place uint32) {
	tag := tagOf(t.name(place))
	p := t.part(&t.places.at(place).id)
	mask := uint32(len(p.slots) - 1)
	i := tag & mask
	for p.slots[i].place != place {
		if p.slots[i].place == 0 {
			panic("ledger: invariant: an entry is not in its table")
		}
		i = (i + 1) & mask
	}
	p.count--
	for j := i; ; { // shift back the slots that the gap would make unreachable
		j = (j + 1) & mask
		s := p.slots[j]
		if s.place == 0 {
			break
		}
		if home := s.tag & mask; (j-home)&mask >= (j-i)&mask {
			p.slots[i] = s
			i = j
		}
	}
	p.slots[i] = tableSlot{}
}

// order keeps slab indexes sorted by task ID, in runs of bounded length. IDs sort by creation time,
// so almost every insertion is at or near the end.
type order struct {
	places  *slab
	runs    []*run
	dropped []int // runs with items dropped since the last sweep
}

const runSize = 256

type run struct {
	count uint32
	gone  uint32 // dropped items; their slab entries no longer match their IDs
	items [runSize]orderItem
}

type orderItem struct {
	id    shard.TaskID
	place uint32
}

// orderNear is the number of trailing runs or items to search linearly before a binary search. New
// IDs are usually among them.
const orderNear = 8

// runOf returns the index of the run where id belongs: the last run whose first ID is not greater
// than id.
func (o *order) runOf(id shard.TaskID) int {
	n := len(o.runs)
	for k := n - 1; k >= max(n-orderNear, 0); k-- {
		if o.runs[k].items[0].id.Compare(id) <= 0 {
			return k
		}
	}
	return max(sort.Search(n, func(i int) bool { return o.runs[i].items[0].id.Compare(id) > 0 })-1, min(n, 1)-1)
}

// after returns the index of the first item greater than id.
func (r *run) after(id shard.TaskID) int {
	n := int(r.count)
	for i := n; i > max(n-orderNear, 0); i-- {
		if r.items[i-1].id.Compare(id) <= 0 {
			return i
		}
	}
	return sort.Search(n, func(i int) bool { return r.items[i].id.Compare(id) > 0 })
}

// add inserts an ID, which must not be present.
func (o *order) add(id shard.TaskID, place uint32) {
	k := o.runOf(id)
	if k < 0 {
		o.runs = append(o.runs, new(run))
		k = 0
	}
	r := o.runs[k]
	if r.count == runSize {
		r.compact(o.places)
	}
	i := r.after(id)
	if i > 0 && r.items[i-1].id == id { // the ID was dropped and is being added again
		r.items[i-1].place = place
		r.gone -= min(r.gone, 1) // compact may already have reset the count
		return
	}
	if r.count == runSize {
		half := runSize / 2
		if k == len(o.runs)-1 && i == runSize { // appending: leave the old run full
			half = runSize
		}
		next := new(run)
		next.count = uint32(copy(next.items[:], r.items[half:]))
		r.count = uint32(half)
		o.runs = slices.Insert(o.runs, k+1, next)
		if i >= half {
			r, i = next, i-half
		}
	}
	copy(r.items[i+1:r.count+1], r.items[i:r.count])
	r.items[i] = orderItem{id, place}
	r.count++
}

// drop removes the ID of an entry that is about to be freed. Call sweep before the next add.
func (o *order) drop(id shard.TaskID) {
	k := -1
	if n := len(o.dropped); n > 0 { // tasks are dropped in roughly ID order
		k = o.dropped[n-1]
	}
	if k < 0 || o.runs[k].items[0].id.Compare(id) > 0 || k+1 < len(o.runs) && o.runs[k+1].items[0].id.Compare(id) <= 0 {
		k = o.runOf(id)
		o.dropped = append(o.dropped, k)
	}
	o.runs[k].gone++
}

// sweep compacts the runs in which more than half of the items were dropped.
func (o *order) sweep() {
	slices.Sort(o.dropped)
	o.dropped = slices.Compact(o.dropped)
	for n := len(o.dropped) - 1; n >= 0; n-- {
		k := o.dropped[n]
		r := o.runs[k]
		if r.gone <= r.count/2 {
			continue
		}
		r.compact(o.places)
		if k > 0 && o.runs[k-1].count+r.count <= runSize/2 { // merge short runs
			last := o.runs[k-1]
			last.count += uint32(copy(last.items[last.count:], r.items[:r.count]))
			last.gone += r.gone
			r.count = 0
		}
		if r.count == 0 {
			o.runs = slices.Delete(o.runs, k, k+1)
		}
	}
	o.dropped = o.dropped[:0]
}

// compact removes dropped items.
func (r *run) compact(places *slab) {
	if r.gone == 0 {
		return
	}
	var n uint32
	for i := range r.count {
		if it := &r.items[i]; places.at(it.place).id == it.id {
			r.items[n] = *it
			n++
		}
	}
	r.count, r.gone = n, 0
}

// walk is a cursor into an order. Any change to the order invalidates it.
type walk struct {
	o    *order
	run  int
	item int
}

// from returns a cursor at the first item greater than id.
func (o *order) from(id shard.TaskID) walk {
	k := o.runOf(id)
	if k < 0 {
		return walk{o: o}
	}
	return walk{o: o, run: k, item: o.runs[k].after(id)}
}

// peek returns the live item at or after the cursor, or false if there is none.
func (w *walk) peek() (orderItem, bool) {
	for w.run < len(w.o.runs) {
		for r := w.o.runs[w.run]; w.item < int(r.count); w.item++ {
			if it := &r.items[w.item]; r.gone == 0 || w.o.places.at(it.place).id == it.id {
				return *it, true
			}
		}
		w.run, w.item = w.run+1, 0
	}
	return orderItem{}, false
}

func (w *walk) next() { w.item++ }

// heapItem is an item of a [minHeap]. before must be a total order, so that the first item does not
// depend on the heap's history.
type heapItem[T any] interface {
	before(T) bool
	position() *int // 1 + the item's index; 0 if it is not in the heap
}

// minHeap is a binary heap that can remove any item. An item's order must not change while it is in the heap.
type minHeap[T heapItem[T]] []T

// set adds or removes an item, unless it is already in the wanted state.
func (h *minHeap[T]) set(x T, member bool) {
	at := *x.position() - 1
	switch {
	case member && at < 0:
		*h = append(*h, x)
		h.settle(len(*h)-1, x)
	case !member && at >= 0:
		end := len(*h) - 1
		last := (*h)[end]
		clear((*h)[end:])
		if *h = (*h)[:end]; at < end {
			h.settle(at, last)
		} else if end == 0 && cap(*h) > 8 {
			*h = nil
		}
		*x.position() = 0
	}
}

// settle stores x at the vacant index at, or above or below it as the order requires.
func (h *minHeap[T]) settle(at int, x T) {
	items := *h
	fill := func(from int) {
		items[at] = items[from]
		*items[at].position(), at = at+1, from
	}
	for at > 0 && x.before(items[(at-1)/2]) {
		fill((at - 1) / 2)
	}
	for child := 2*at + 1; child < len(items); child = 2*at + 1 {
		if child+1 < len(items) && items[child+1].before(items[child]) {
			child++
		}
		if !items[child].before(x) {
			break
		}
		fill(child)
	}
	items[at], *x.position() = x, at+1
}
