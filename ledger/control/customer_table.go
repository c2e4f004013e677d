package control

import (
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
)

// The accounts and overrides of customers number hundreds of thousands. A [controlTable] would move half of its rows for
// each insertion, and hash all of them for each digest.
//
// Invariants:
//
//   - sum is the sum of the rows' hashes, so it does not depend on the order in which they were stored or restored.
//   - Rows are immutable, so a clone of a budget's rows can be read without the state machine's lock.
//   - The order of rows depends only on their keys.

// customerBuckets is the number of sorted lists that a budget's rows are spread over.
const customerBuckets = 256

// customerRow is an [Account] or an [Override]. Its key starts with the budget's name and a zero byte.
type customerRow interface {
	key() string
	append(dst []byte) []byte
	read(r *wire.Reader)
}

// customerRows holds the rows of one budget. A nil pointer has none.
type customerRows struct {
	count   int
	buckets [customerBuckets][]customerRow
}

func (r *customerRows) search(key string) (bucket *[]customerRow, index int, found bool) {
	bucket = &r.buckets[wire.Mix(0, wire.FNV64a(0, key))%customerBuckets]
	index, found = slices.BinarySearchFunc(*bucket, key, func(x customerRow, key string) int { return strings.Compare(x.key(), key) })
	return bucket, index, found
}

func (r *customerRows) get(key string) customerRow {
	if r == nil {
		return nil
	}
	if bucket, i, found := r.search(key); found {
		return (*bucket)[i]
	}
	return nil
}

func (r *customerRows) size() int {
	if r == nil {
		return 0
	}
	return r.count
}

// all yields every row. The rows must not change meanwhile.
func (r *customerRows) all(yield func(customerRow) bool) {
	if r == nil {
		return
	}
	for i := range r.buckets {
		for _, x := range r.buckets[i] {
			if !yield(x) {
				return
			}
		}
	}
}

func (r *customerRows) clone() *customerRows {
	if r == nil {
		return nil
	}
	clone := &customerRows{count: r.count}
	for i := range r.buckets {
		clone.buckets[i] = slices.Clone(r.buckets[i])
	}
	return clone
}

// customerTable holds one kind of row for all budgets, with one checkpoint row each.
type customerTable struct {
	c       *Control
	prefix  byte
	watched Table // its revision counts the changes
	empty   func() customerRow

	budgets map[string]*customerRows // without empty ones
	sum     uint64
	buf     []byte // for hash
}

// attach attaches an empty table to c and returns its codec.
func (t *customerTable) attach(c *Control, prefix byte, watched Table, empty func() customerRow) tableCodec {
	*t = customerTable{c: c, prefix: prefix, watched: watched, empty: empty, budgets: map[string]*customerRows{}}
	return tableCodec{prefix, t.row, t.restore, t.digest, t}
}

func budgetOfKey(key string) string {
	budget, _, _ := strings.Cut(key, "\x00")
	return budget
}

func (t *customerTable) get(key string) customerRow { return t.budgets[budgetOfKey(key)].get(key) }

func (t *customerTable) hash(x customerRow) uint64 {
	t.buf = x.append(t.buf[:0])
	return wire.HashBytes(uint64(t.prefix), t.buf)
}

// put inserts or replaces a row.
func (t *customerTable) put(x customerRow) {
	t.set(x)
	t.touch(x.key())
}

func (t *customerTable) touch(key string) {
	t.c.revisions[t.watched]++
	t.c.touch(t.prefix, key)
}

func (t *customerTable) set(x customerRow) {
	budget := budgetOfKey(x.key())
	rows := t.budgets[budget]
	if rows == nil {
		rows = new(customerRows)
		t.budgets[budget] = rows
	}
	t.sum += t.hash(x)
	bucket, i, found := rows.search(x.key())
	if found {
		t.sum -= t.hash((*bucket)[i])
		(*bucket)[i] = x
		return
	}
	*bucket = slices.Insert(*bucket, i, x)
	rows.count++
}

// remove deletes the row with the given key, if there is one.
func (t *customerTable) remove(key string) {
	rows := t.budgets[budgetOfKey(key)]
	if rows == nil {
		return
	}
	bucket, i, found := rows.search(key)
	if !found {
		return
	}
	t.sum -= t.hash((*bucket)[i])
	*bucket = slices.Delete(*bucket, i, i+1)
	rows.count--
	if rows.count == 0 {
		delete(t.budgets, budgetOfKey(key))
	}
	t.touch(key)
}

// removeBudget deletes all rows of a budget.
func (t *customerTable) removeBudget(name string) {
	for x := range t.budgets[name].all {
		t.sum -= t.hash(x)
		t.touch(x.key())
	}
	delete(t.budgets, name)
}

// all yields every row. The table must not change meanwhile.
func (t *customerTable) all(yield func(customerRow) bool) {
	for _, name := range slices.Sorted(maps.Keys(t.budgets)) {
		for x := range t.budgets[name].all {
			if !yield(x) {
				return
			}
		}
	}
}

func (t *customerTable) row(key string, dst []byte) []byte {
	if x := t.get(key); x != nil {
		return x.append(dst)
	}
	return nil
}

func (t *customerTable) restore(_ string, r *wire.Reader) string {
	x := t.empty()
	x.read(r)
	t.set(x)
	return x.key()
}

func (t *customerTable) digest(h uint64) uint64 {
	if len(t.budgets) == 0 {
		return h
	}
	return wire.Mix(h, t.sum)
}

func (t *customerTable) keys() (list []string) {
	for x := range t.all {
		list = append(list, x.key())
	}
	return list
}

func (t *customerTable) copyFrom(other copier) {
	from := other.(*customerTable)
	t.sum = from.sum
	for name, rows := range from.budgets {
		t.budgets[name] = rows.clone()
	}
}
