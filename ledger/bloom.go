package ledger

import "encoding/binary"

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
	block = mix(a, b)
	bits = mix(block, b)
	if f.ids {
		const inChunk = uint64(len(bloomChunk{}) - 1)
		block = block&inChunk | mix(binary.BigEndian.Uint64(name[:])>>3, 0)&^inChunk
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
