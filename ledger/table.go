package ledger

import "encoding/binary"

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
func (t *table) part(id *TaskID) *part {
	return &t.parts[binary.BigEndian.Uint64(id[:])>>tablePartTime*mixA>>(64-tablePartBits)]
}

// tagOf hashes a name: IDs end in random bits, keys are digests.
func tagOf(name *[16]byte) uint32 {
	return uint32(mix(binary.LittleEndian.Uint64(name[:]), binary.LittleEndian.Uint64(name[8:])) >> 32)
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
		return t.findIn(t.part((*TaskID)(name)), name, tag)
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
