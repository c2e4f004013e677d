package ledger

import (
	"slices"
	"sort"
)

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
	id    TaskID
	place uint32
}

// orderNear is the number of trailing runs or items to search linearly before a binary search. New
// IDs are usually among them.
const orderNear = 8

// runOf returns the index of the run where id belongs: the last run whose first ID is not greater
// than id.
func (o *order) runOf(id TaskID) int {
	n := len(o.runs)
	for k := n - 1; k >= max(n-orderNear, 0); k-- {
		if o.runs[k].items[0].id.Compare(id) <= 0 {
			return k
		}
	}
	return max(sort.Search(n, func(i int) bool { return o.runs[i].items[0].id.Compare(id) > 0 })-1, min(n, 1)-1)
}

// after returns the index of the first item greater than id.
func (r *run) after(id TaskID) int {
	n := int(r.count)
	for i := n; i > max(n-orderNear, 0); i-- {
		if r.items[i-1].id.Compare(id) <= 0 {
			return i
		}
	}
	return sort.Search(n, func(i int) bool { return r.items[i].id.Compare(id) > 0 })
}

// add inserts an ID, which must not be present.
func (o *order) add(id TaskID, place uint32) {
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
func (o *order) drop(id TaskID) {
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
func (o *order) from(id TaskID) walk {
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
