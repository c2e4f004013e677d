package lease

import "github.com/quorate/quorate/ledger/task"

// A slot takes over 400 bytes, mostly for a lease that a waiting task does not have. Once a table has a backlog, it
// packs the slots of waiting tasks into 56 bytes, and compresses most of those (table_compressed.go). Invariants:
//
//   - Packing loses nothing. The slot keeps its index, generation and timer, so handles stay valid.
//   - [Table.slot] returns nil for a packed slot. [Table.find] and [Table.slotOf] unpack the slot that they return.
//     A scan uses [Table.view] or [Table.update] instead.
//   - A pointer to a slot is valid only until the lock is released.

// packedSlot is a slot without a lease. A free one has only a generation.
type packedSlot struct {
	brief   task.PackedBrief
	queued  uint32 // low bits of slot.queued, which only explains a position in the queue
	next    uint32 // see table_packed_index.go
	gen     uint32
	classes uint16 // low bits of slot.classes
	raised  uint8
	old     bool
}

// slotHistory holds the fields that few waiting slots use.
type slotHistory struct {
	epoch, inherited uint64
	nextTry          int64
	last             string
	why              *Choice
	tried            *failedAttempts
	affinity         *affinity
	wait             *wait
	deferred         bool
}

func (s *slot) plainHistory() slotHistory {
	h := slotHistory{epoch: s.brief.Epoch}
	if s.old {
		h.inherited = s.brief.Epoch
	}
	return h
}

// packedSlots is the packed part of a table. The zero value is empty.
type packedSlots struct {
	compressAll bool // in a simulation, no slot is plain

	chunks     []*[packedChunk]packedSlot // the first plainSlots
	compressed []compressedChunk          // the later ones
	history    map[uint32]*slotHistory    // by slot; only if it differs from plainHistory
	buckets    []uint32                   // see table_packed_index.go
	indexed    int                        // slots in buckets
	maxGen     uint32                     // highest generation of a slot at its packing
	packer     task.BriefPacker
	loose      []uint32 // slots to pack at the next tick, if they still wait
	spare      []*slot
	cohorts    [][]cohort // by span; nil: not known. See table_cohorts.go
}

const (
	packedChunk     = 255  // fills a size class of the allocator
	defaultUnpacked = 1024 // see Table.Unpacked
	maxLoose        = 2048 // more are packed before the next tick
	maxSpareSlots   = maxLoose
)

// newSlot returns a slot with arbitrary contents.
func (x *packedSlots) newSlot() *slot {
	last := len(x.spare) - 1
	if last < 0 {
		return new(slot)
	}
	s := x.spare[last]
	x.spare = x.spare[:last]
	return s
}

// view returns slot i for reading. It copies a packed slot into scratch.
func (d *Table) view(i uint32, scratch *slot) *slot {
	if s := d.slot(i); s != nil {
		return s
	}
	p := d.mu.packed.get(i)
	return d.expand(i, &p, scratch)
}

// expand copies p, the packed form of slot i, into s, and returns s.
func (d *Table) expand(i uint32, p *packedSlot, s *slot) *slot {
	classes := d.classes.Load()
	*s = slot{gen: p.gen, queued: d.mu.queued - uint64(uint32(d.mu.queued)-p.queued), raised: p.raised, old: p.old}
	s.brief, s.classes = p.brief.Unpack(), classes-uint32(uint16(classes)-p.classes)
	h := s.plainHistory()
	if kept := d.mu.packed.history[i]; kept != nil {
		h = *kept
	}
	s.epoch, s.inherited, s.nextTry, s.deferred = h.epoch, h.inherited, h.nextTry, h.deferred
	s.last, s.why, s.tried, s.affinity = h.last, h.why, h.tried, h.affinity
	s.wait = h.wait
	return s
}

func (d *Table) generation(i uint32) uint32 {
	if s := d.slot(i); s != nil {
		return s.gen
	}
	return d.mu.packed.get(i).gen
}

// unpack restores the full form of slot i, and reports whether it was packed.
func (d *Table) unpack(i uint32) bool {
	if d.slot(i) != nil {
		return false
	}
	d.setSlot(i, d.view(i, d.mu.packed.newSlot()))
	delete(d.mu.packed.history, i)
	d.mu.packed.discardCohorts(i)
	return true
}

// borrow unpacks a slot until the next tick.
func (d *Table) borrow(i uint32) {
	if d.unpack(i) {
		d.mu.packed.loose = append(d.mu.packed.loose, i)
	}
}

// pack packs a slot if its task waits.
func (d *Table) pack(i uint32) {
	s, x := d.slot(i), &d.mu.packed
	if s == nil || s.brief.ID.IsZero() || s.lease.Agent != "" || s.leasing || s.ending || s.by != nil {
		return
	}
	p := x.get(i)
	first := p.brief.ID.IsZero()
	if first || p.brief.Unpack() != s.brief {
		p.brief, _ = x.packer.Pack(s.brief)
	}
	x.set(i, &packedSlot{brief: p.brief, queued: uint32(s.queued), next: p.next, gen: s.gen, classes: uint16(s.classes), raised: s.raised, old: s.old})
	if first {
		x.index(i)
		d.mu.byID.remove(&s.brief.ID)
	}
	if h := (slotHistory{s.epoch, s.inherited, s.nextTry, s.last, s.why, s.tried, s.affinity, s.wait, s.deferred}); h != s.plainHistory() {
		if x.history == nil {
			x.history = map[uint32]*slotHistory{}
		}
		x.history[i] = new(h)
	}
	d.release(i)
}

func (d *Table) release(i uint32) {
	d.mu.packed.maxGen = max(d.mu.packed.maxGen, d.slot(i).gen)
	if x := &d.mu.packed; len(x.spare) < maxSpareSlots {
		x.spare = append(x.spare, d.slot(i))
	}
	d.setSlot(i, nil)
	d.mu.packed.discardCohorts(i)
}

// wasPacked reports whether the task in slot i has been packed at some time.
func (d *Table) wasPacked(i uint32) bool { return d.mu.packed.shared(i) != nil }

// dropPacked packs a slot that was just freed, so that draining a backlog takes no memory.
func (d *Table) dropPacked(i uint32) {
	x := &d.mu.packed
	x.unindex(i)
	x.set(i, &packedSlot{gen: d.slot(i).gen})
	d.release(i)
}

// packLater schedules the packing of a changed slot if there is a backlog. A task that is leased by then is never
// packed. It invalidates all pointers to slots.
func (d *Table) packLater(i uint32) {
	x := &d.mu.packed
	if d.mu.byID.count-d.mu.leased > d.Unpacked || d.wasPacked(i) {
		x.loose = append(x.loose, i)
	}
	if len(x.loose) >= maxLoose {
		d.packLoose()
	}
}

func (d *Table) packLoose() {
	if len(d.mu.packed.loose) == 0 { // the backlog is idle
		d.mu.packed.spare = nil
	}
	for _, i := range d.mu.packed.loose {
		d.pack(i)
	}
	d.mu.packed.loose = d.mu.packed.loose[:0]
}

// update keeps slot i unpacked while change runs.
func (d *Table) update(i uint32, change func()) {
	packed := d.unpack(i)
	change()
	if packed {
		d.pack(i)
	}
}
