package task

import (
	"cmp"
	"encoding/binary"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// bloom is a scalable Bloom filter over 16-byte names. It avoids a checkpoint read (about 50 µs)
// for each new key. When a layer fills, a layer four times as large is added.
//
// Each name takes 24 bits in a block of one cache line. The false positive rate per layer is
// between 1 in 4,000 and 1 in 10,000. Ten million names take 44 MB, including the last layer's
// spare capacity. Layers are allocated one chunk at a time, because allocating a large layer at
// once can stall Apply for up to 0.5 s.
type bloom struct {
	layers []bloomLayer
	names  int  // number of calls to add
	ids    bool // names are task IDs; IDs created within 8 ms share a chunk, to avoid cache misses
}

type bloomLayer struct {
	chunks       []*bloomChunk // the block count is a power of two; nil: the chunk is empty
	mask         uint64        // block count - 1
	capacityLeft int           // remaining capacity, in names
}

type (
	bloomChunk [256]bloomBlock
	bloomBlock [8]uint64
)

const (
	bloomFirstNames = bloomBlockNames << 15 // 2 MB; each extra layer costs one cache miss per new key
	bloomGrowth     = 4
	bloomBlockNames = 512 / 24
	bloomProbes     = 7
)

func (f *bloom) hashes(name *[16]byte) (block, bits uint64) {
	a, b := binary.LittleEndian.Uint64(name[:]), binary.LittleEndian.Uint64(name[8:])
	block = wire.Mix(a, b)
	bits = wire.Mix(block, b)
	if f.ids {
		const inChunk = uint64(len(bloomChunk{}) - 1)
		block = block&inChunk | wire.Mix(binary.BigEndian.Uint64(name[:])>>3, 0)&^inChunk
	}
	return block, bits
}

func (f *bloom) add(name *[16]byte) {
	if n := len(f.layers); n == 0 || f.layers[n-1].capacityLeft == 0 {
		names := bloomFirstNames
		if n > 0 {
			names = bloomGrowth * bloomBlockNames * int(f.layers[n-1].mask+1)
		}
		blocks := names / bloomBlockNames
		f.layers = append(f.layers, bloomLayer{chunks: make([]*bloomChunk, blocks/len(bloomChunk{})), mask: uint64(blocks - 1), capacityLeft: names})
	}
	l := &f.layers[len(f.layers)-1]
	l.capacityLeft--
	f.names++
	h, bits := f.hashes(name)
	h &= l.mask
	c := &l.chunks[h/uint64(len(bloomChunk{}))]
	if *c == nil {
		*c = new(bloomChunk)
	}
	b := &(*c)[h%uint64(len(bloomChunk{}))]
	for range bloomProbes {
		b[bits>>6&7] |= 1 << (bits & 63)
		bits >>= 9
	}
}

func (f *bloom) mayHave(name *[16]byte) bool {
	h, bits := f.hashes(name)
	for i := range f.layers {
		l := &f.layers[i]
		at := h & l.mask
		c := l.chunks[at/uint64(len(bloomChunk{}))]
		if c == nil {
			continue
		}
		b := &c[at%uint64(len(bloomChunk{}))]
		hit, x := true, bits
		for range bloomProbes {
			if b[x>>6&7]&(1<<(x&63)) == 0 {
				hit = false
				break
			}
			x >>= 9
		}
		if hit {
			return true
		}
	}
	return false
}

// A Bloom filter cannot forget a name, so the filters of keys and old IDs would grow with every task that the shard
// has ever had. Once half of their names belong to evicted tasks, the shard replaces both. It builds the new key filter
// from the checkpoint in small steps, and uses the old one until then. Results do not depend on the filters.

// renewalEvictions is the least number of evictions between two renewals.
var renewalEvictions = bloomFirstNames / 2 // smaller in tests

// Limits of the scan for key rows.
const (
	renewalStepRows = 256 // per call of ThawSome
	renewalMinSteps = 64  // per checkpoint; one more for every renewalStepRows/4 tasks in it, to outpace new keys
)

// filterRenewal is the state of the replacement of the filters.
type filterRenewal struct {
	evictions int    // since the last renewal began
	keys      *bloom // the next key filter; nil between renewals
	kinds     []byte // prefixes of the rows that remain to be scanned
	from      []byte // where the scan of kinds[0] continues; nil at its start
	steps     int    // left for the current checkpoint
}

// noteKey must be called for every key that gets a task or a tombstone.
func (r *filterRenewal) noteKey(key *[16]byte) {
	if r.keys != nil {
		r.keys.add(key)
	}
}

// renewFilters does one step of a renewal that is due, and reports whether another should follow now. Call it only
// while the last Freeze is readable from Cold.
func (t *Tasks) renewFilters() (more bool) {
	r := &t.renewal
	if r.keys == nil {
		if r.evictions < max(cmp.Or(t.low.renewalEvictions, renewalEvictions), t.oldIDs.names/4) { // a task enters oldIDs when it finishes and when it is evicted
			return false
		}
		t.beginRenewal()
	}
	from, to := prefixRange(r.kinds[0])
	if r.from != nil {
		from = r.from
	}
	rows, wellFormed := 0, true
	r.from = nil
	err := t.cold.Scan(from, to, func(key, _ []byte) bool {
		if wellFormed = len(key) >= rowKeySize; !wellFormed {
			return false
		}
		r.keys.add((*[16]byte)(key[len(key)-16:]))
		if rows++; rows == cmp.Or(t.low.renewalStepRows, renewalStepRows) {
			r.from = append(wire.Clone(key), 0)
		}
		return r.from == nil
	})
	if err != nil || !wellFormed { // keep the old filter, which is complete
		*r = filterRenewal{}
		return false
	}
	if r.from == nil {
		r.kinds = r.kinds[1:]
	}
	if len(r.kinds) == 0 {
		t.keys, r.keys = *r.keys, nil
		return false
	}
	r.steps--
	return r.steps > 0
}

// beginRenewal empties the filter of old IDs, and starts the next key filter with the keys that the checkpoint may lack.
func (t *Tasks) beginRenewal() {
	t.restoredMillis, t.oldIDs = max(t.restoredMillis, t.leftMillis), bloom{ids: true}
	r := &t.renewal
	r.evictions, r.keys, r.kinds, r.from = 0, new(bloom), []byte{prefixOldKey, prefixKey, prefixTombstoneKey}, nil
	for w := t.order.from(shard.TaskID{}); ; w.next() {
		it, ok := w.peek()
		if !ok {
			break
		}
		r.keys.add(&t.slab.at(it.place).key)
	}
	for i := range t.extras {
		if x := &t.extras[i]; x.prefix == prefixTombstoneKey {
			r.keys.add(&x.name)
		}
	}
}
