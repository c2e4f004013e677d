package lease

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// A table keeps its first slots in arrays, which are fastest. Only a backlog reaches the later ones, which are stored
// to save memory. The accessors in this file hide the difference.
const (
	arraySlots = 1 << 14          // later slots are in a map while they are unpacked
	plainSlots = 16 * packedChunk // later slots are compressed while they are packed; see table_compressed.go
)

// slot returns slot i, or nil if it is packed.
func (d *Table) slot(i uint32) *slot {
	if i < d.arraySlots {
		return d.mu.slots[i]
	}
	return d.mu.overflow[i]
}

func (d *Table) setSlot(i uint32, s *slot) {
	switch {
	case i < d.arraySlots:
		d.mu.slots[i] = s
	case s == nil:
		delete(d.mu.overflow, i)
	default:
		d.mu.overflow[i] = s
	}
}

// addSlot returns the index of a new slot. The caller must set its packed or its unpacked form.
func (d *Table) addSlot() uint32 {
	m := &d.mu
	i := uint32(m.slotCount)
	m.slotCount++
	if i < d.arraySlots {
		m.slots = append(m.slots, nil)
	} else if m.overflow == nil {
		m.overflow = map[uint32]*slot{}
	}
	m.packed.discardCohorts(i)
	return i
}

func (x *packedSlots) plainSlots() uint32 {
	if x.compressAll {
		return 0
	}
	return plainSlots
}

// at returns a slot that is not compressed, and allocates it if necessary.
func (x *packedSlots) at(i uint32) *packedSlot {
	for int(i/packedChunk) >= len(x.chunks) {
		x.chunks = append(x.chunks, new([packedChunk]packedSlot))
	}
	return &x.chunks[i/packedChunk][i%packedChunk]
}

// locate returns a plain slot, or else the chunk of a compressed one. Both are nil if the slot is not allocated.
func (x *packedSlots) locate(i uint32) (*packedSlot, *compressedChunk) {
	if chunk := int(i / packedChunk); chunk < len(x.chunks) {
		return &x.chunks[chunk][i%packedChunk], nil
	}
	if chunk := int(i/packedChunk) - int(x.plainSlots()/packedChunk); chunk >= 0 && chunk < len(x.compressed) {
		return nil, &x.compressed[chunk]
	}
	return nil, nil
}

// get returns a copy of slot i, which is zero if it was never set.
func (x *packedSlots) get(i uint32) packedSlot {
	switch p, c := x.locate(i); {
	case p != nil:
		return *p
	case c != nil:
		return c.get(i % packedChunk)
	}
	return packedSlot{}
}

func (x *packedSlots) set(i uint32, p *packedSlot) {
	if i < x.plainSlots() {
		*x.at(i) = *p
		return
	}
	chunk := int((i - x.plainSlots()) / packedChunk)
	for chunk >= len(x.compressed) {
		x.compressed = append(x.compressed, newCompressedChunk())
	}
	x.compressed[chunk].set(i%packedChunk, p)
}

// shared returns the shared part of a slot's brief without decoding the slot, or nil if the slot has no task.
func (x *packedSlots) shared(i uint32) (b *task.Brief) {
	switch p, c := x.locate(i); {
	case p != nil:
		b, _ = p.brief.Parts()
	case c != nil:
		b = c.shared(i % packedChunk)
	}
	return b
}

// next returns the index link of a slot that has been set.
func (x *packedSlots) next(i uint32) *uint32 {
	p, c := x.locate(i)
	if p != nil {
		return &p.next
	}
	return &c.keys[i%packedChunk].next
}

// hasID reports whether a slot that has been set holds the given task.
func (x *packedSlots) hasID(i uint32, id *ledger.TaskID) bool {
	p, c := x.locate(i)
	if p != nil {
		return p.brief.ID == *id
	}
	k := i % packedChunk
	return c.keys[k].random == [8]byte(id[idRandom:]) && c.get(k).brief.ID == *id
}
