package raftstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// rowSet collects a checkpoint's rows and returns them sorted, one kind at a time. A row's kind is
// the first byte of its key. A busy shard has tens of thousands of rows, more than fit in the CPU
// cache. The sort key is therefore extracted on insertion, while the row is still cached. Small
// rows are copied into one buffer, because rows with hashed keys are read in random order.
type rowSet struct {
	kinds [256]rowKind
	parts [][]KV // input in chunks of up to partRows; large rows are read from here
	small []byte // keys and values of small rows
	count int
	order [2][]rowRef // sorted rows of the current kind, and scratch space
	seen  byte
	uses  atomic.Uint64 // number of calls to free
}

const (
	smallRow = 64      // maximum key and value size of a small row
	partRows = 1 << 12 // a location has 20 bits for the part and 12 for the row: 64 Mi tasks at 64 per part
)

type rowKind struct {
	places []rowPlace
	bytes  int // total size of keys and values
}

// rowPlace is an unsorted row.
type rowPlace struct {
	high, low uint64 // the 16 key bytes after the kind
	rowAt
}

// rowRef is a row prepared for sorting.
type rowRef struct {
	head uint64 // the 64 key bits after the prefix common to its kind
	rowAt
}

type rowAt struct {
	at             uint32 // location in small or parts
	key, value     uint8  // lengths, for a small row
	large, deleted bool
}

// A busy shard needs a rowSet of several MiB every two seconds. The garbage collector clears a
// sync.Pool sooner than that, so one set is also retained in keptSet for rowsKept.
var (
	rowSets = sync.Pool{New: func() any { return new(rowSet) }}
	keptSet atomic.Pointer[rowSet]
)

const rowsKept = 10 * time.Second

func newRowSet() *rowSet {
	if s := keptSet.Swap(nil); s != nil {
		return s
	}
	return rowSets.Get().(*rowSet)
}

// free empties the set and makes it available for reuse.
func (s *rowSet) free() {
	for i := range s.kinds {
		s.kinds[i] = rowKind{places: s.kinds[i].places[:0]}
	}
	clear(s.parts)
	s.parts, s.small, s.count = s.parts[:0], s.small[:0], 0
	uses := s.uses.Add(1)
	if !keptSet.CompareAndSwap(nil, s) {
		rowSets.Put(s)
		return
	}
	time.AfterFunc(rowsKept, func() {
		if s.uses.Load() == uses {
			keptSet.CompareAndSwap(s, nil)
		}
	})
}

func (s *rowSet) add(puts []KV, deletes [][]byte) {
	for part := range slices.Chunk(puts, partRows) {
		at := uint32(len(s.parts) * partRows)
		s.parts = append(s.parts, part)
		for i := range part {
			s.put(part[i].Key, part[i].Value, rowAt{at: at + uint32(i)})
		}
	}
	for _, key := range deletes {
		at := uint32(len(s.parts) * partRows)
		if len(key) > smallRow {
			s.parts = append(s.parts, []KV{{Key: key}})
		}
		s.put(key, nil, rowAt{at: at, deleted: true})
	}
}

// put adds a row. at is its location in parts, which is used only for large rows.
func (s *rowSet) put(key, value []byte, at rowAt) {
	if len(key)+len(value) > smallRow {
		at.large = true
	} else {
		at.at, at.key, at.value = uint32(len(s.small)), uint8(len(key)), uint8(len(value))
		s.small = append(append(growDouble(s.small, smallRow), key...), value...)
	}
	p := rowPlace{rowAt: at}
	if len(key) >= 17 {
		p.high, p.low = binary.BigEndian.Uint64(key[1:]), binary.BigEndian.Uint64(key[9:])
	} else if len(key) > 0 {
		var b [16]byte
		copy(b[:], key[1:])
		p.high, p.low = binary.BigEndian.Uint64(b[:]), binary.BigEndian.Uint64(b[8:])
	}
	kind := &s.kinds[kindOf(key)]
	kind.places = append(growDouble(kind.places, 1), p)
	kind.bytes += len(key) + len(value)
	s.count++
}

// growDouble ensures capacity for n more elements by doubling. append grows by a quarter, which
// allocates and copies five times the final size in total.
func growDouble[T any](s []T, n int) []T {
	if cap(s)-len(s) < n {
		return slices.Grow(s, max(n, len(s)))
	}
	return s
}

func kindOf(key []byte) byte {
	if len(key) == 0 {
		return 0
	}
	return key[0]
}

func (s *rowSet) row(r rowAt) (key, value []byte) {
	if r.large {
		row := &s.parts[r.at/partRows][r.at%partRows]
		return row.Key, row.Value
	}
	b := s.small[r.at:]
	return b[:r.key], b[r.key : int(r.key)+int(r.value)]
}

// fetchRows is the prefetch batch size. That many rows fit in a few KiB of L1 cache.
const fetchRows = 16

// fetchBytes is how much of a value is prefetched. The CPU prefetches the rest of a longer one by itself.
const fetchBytes = 1 << 10

// fetch prefetches rows by touching their cache lines in parallel. The rows are cold and scattered,
// so reading them one at a time would stall on each.
func (s *rowSet) fetch(refs []rowRef) {
	const line = 64
	seen := 0
	for _, r := range refs {
		key, value := s.row(r.rowAt)
		seen += len(key) + len(value)
	}
	for _, r := range refs {
		key, value := s.row(r.rowAt)
		if len(key) > 0 {
			seen += int(key[0])
		}
		for at := 0; at < min(len(value), fetchBytes); at += line {
			seen += int(value[at])
		}
	}
	s.seen = byte(seen) // keeps the compiler from removing the loads
}

// sorted returns the rows of a kind in key order. The result is valid until the next call. It
// radix-sorts on the first 16 distinguishing bits, then sorts the small remaining groups by
// comparison.
func (s *rowSet) sorted(kind int) []rowRef {
	places := s.kinds[kind].places
	if len(places) == 0 {
		return nil
	}
	var high, low uint64 // bits in which the keys differ
	for i := range places {
		high |= places[i].high ^ places[0].high
		low |= places[i].low ^ places[0].low
	}
	from, to := slices.Grow(s.order[0][:0], len(places)), slices.Grow(s.order[1][:0], len(places))[:len(places)]
	shared := bits.LeadingZeros64(high)
	if high == 0 {
		shared += bits.LeadingZeros64(low)
	}
	inOrder := true
	for i := range places {
		p := &places[i]
		head := p.low << max(0, shared-64)
		if shared < 64 {
			head = p.high<<shared | p.low>>(64-shared)
		}
		inOrder = inOrder && (i == 0 || from[i-1].head < head)
		from = append(from, rowRef{head, p.rowAt})
	}
	s.order = [2][]rowRef{from, to}
	if inOrder {
		return from
	}
	spread(from, to, 48)
	spread(to, from, 56)
	for i := 0; i < len(from); {
		end := i + 1
		for end < len(from) && from[end].head>>48 == from[i].head>>48 {
			end++
		}
		if end > i+1 {
			slices.SortFunc(from[i:end], s.compare)
		}
		i = end
	}
	return from
}

func (s *rowSet) compare(a, b rowRef) int {
	if a.head != b.head {
		return cmp.Compare(a.head, b.head)
	}
	ka, _ := s.row(a.rowAt)
	kb, _ := s.row(b.rowAt)
	return bytes.Compare(ka, kb)
}

// spread is a stable counting sort by the byte at shift.
func spread(from, to []rowRef, shift uint) {
	var count [256]uint32
	for i := range from {
		count[byte(from[i].head>>shift)]++
	}
	next := uint32(0)
	for v, n := range count {
		count[v] = next
		next += n
	}
	for i := range from {
		v := byte(from[i].head >> shift)
		to[count[v]] = from[i]
		count[v]++
	}
}
