package ledger

import (
	"bytes"
	"cmp"
	"slices"
)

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
