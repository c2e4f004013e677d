package lease

import (
	"encoding/binary"
	"iter"

	"github.com/quorate/quorate/ledger"
)

// idTable is an open-addressing hash table keyed by task ID. It uses linear probing and
// backward-shift deletion, so it needs no tombstones. Its partitions grow independently, which
// avoids a long pause at a million tasks.
//
// A Go map reads two cache lines per lookup, and this table usually reads one. That matters because
// a task is looked up ten times between submission and completion. IDs end in random bits, so a
// multiplication suffices as the hash.
//
// Consecutive IDs deliberately do not map to consecutive slots: such runs collide and are 10-20%
// slower in BenchmarkUnderWay.
type idTable[V any] struct {
	parts [idParts]idPart[V]
	count int
}

type idPart[V any] struct {
	slots []idSlot[V] // length is zero or a power of two
	count int
}

type idSlot[V any] struct {
	id    ledger.TaskID // zero: empty
	value V
}

const (
	idPartBits = 5
	idParts    = 1 << idPartBits
	minIDSlots = 16
)

func hashID(id *ledger.TaskID) uint64 {
	return (binary.LittleEndian.Uint64(id[8:]) ^ binary.BigEndian.Uint64(id[:8])*0xff51afd7ed558ccd) * 0x9e3779b97f4a7c15
}

// at returns the partition and first probe position for a hash.
func (t *idTable[V]) at(hash uint64) (p *idPart[V], i uint32) {
	return &t.parts[hash>>(64-idPartBits)], uint32(hash >> (32 - idPartBits))
}

// find returns a pointer to id's value, or nil. The pointer is valid until the table changes.
func (t *idTable[V]) find(id *ledger.TaskID) *V {
	p, i := t.at(hashID(id))
	if p.count == 0 {
		return nil
	}
	for mask := uint32(len(p.slots) - 1); ; i++ {
		s := &p.slots[i&mask]
		if s.id == *id {
			return &s.value
		}
		if s.id.IsZero() {
			return nil
		}
	}
}

// put returns a pointer to id's value, inserting a zero value if needed. id must not be zero.
func (t *idTable[V]) put(id *ledger.TaskID) *V {
	p, i := t.at(hashID(id))
	if p.count*4 >= len(p.slots)*3 {
		t.grow(p)
	}
	for mask := uint32(len(p.slots) - 1); ; i++ {
		s := &p.slots[i&mask]
		if s.id == *id {
			return &s.value
		}
		if s.id.IsZero() {
			s.id = *id
			p.count++
			t.count++
			return &s.value
		}
	}
}

func (t *idTable[V]) grow(p *idPart[V]) {
	old := p.slots
	p.slots = make([]idSlot[V], max(minIDSlots, 2*len(old)))
	mask := uint32(len(p.slots) - 1)
	for k := range old {
		if old[k].id.IsZero() {
			continue
		}
		_, i := t.at(hashID(&old[k].id))
		for !p.slots[i&mask].id.IsZero() {
			i++
		}
		p.slots[i&mask] = old[k]
	}
}

// remove deletes id.
func (t *idTable[V]) remove(id *ledger.TaskID) {
	p, i := t.at(hashID(id))
	if p.count == 0 {
		return
	}
	mask := uint32(len(p.slots) - 1)
	for i &= mask; p.slots[i].id != *id; i = (i + 1) & mask {
		if p.slots[i].id.IsZero() {
			return
		}
	}
	p.count--
	t.count--
	for j := i; ; { // shift back the entries that the gap would make unreachable
		j = (j + 1) & mask
		s := &p.slots[j]
		if s.id.IsZero() {
			break
		}
		if _, home := t.at(hashID(&s.id)); (j-home)&mask >= (j-i)&mask {
			p.slots[i] = *s
			i = j
		}
	}
	p.slots[i] = idSlot[V]{}
}

// clear deletes all entries.
func (t *idTable[V]) clear() {
	for i := range t.parts {
		if p := &t.parts[i]; p.count > 0 {
			clear(p.slots)
			p.count = 0
		}
	}
	t.count = 0
}

// all iterates over the table, which must not change during iteration.
func (t *idTable[V]) all() iter.Seq2[ledger.TaskID, V] {
	return func(yield func(ledger.TaskID, V) bool) {
		for i := range t.parts {
			for k := range t.parts[i].slots {
				if s := &t.parts[i].slots[k]; !s.id.IsZero() && !yield(s.id, s.value) {
					return
				}
			}
		}
	}
}
