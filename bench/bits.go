package bench

import (
	mathbits "math/bits"
	"sync/atomic"
)

// bitBlock is the number of bits per block (128 KiB).
const bitBlock = 1 << 20

type bitsBlock [bitBlock / 64]atomic.Uint64

// bits is a concurrent set of sequence numbers below maxTasks. Blocks are allocated on demand and
// never moved, so words can be updated atomically while the set grows.
type bits struct {
	blocks [maxTasks / bitBlock]atomic.Pointer[bitsBlock]
}

// set adds n and reports whether it was absent.
func (b *bits) set(n int64) bool {
	block := &b.blocks[n/bitBlock]
	if block.Load() == nil {
		block.CompareAndSwap(nil, new(bitsBlock))
	}
	i := n % bitBlock
	mask := uint64(1) << (i % 64)
	return block.Load()[i/64].Or(mask)&mask == 0
}

// minus counts the elements of b that are not in the other set.
func (b *bits) minus(other *bits) (n int) {
	for i := range b.blocks {
		mine, theirs := b.blocks[i].Load(), other.blocks[i].Load()
		if mine == nil {
			continue
		}
		for w := range mine {
			word := mine[w].Load()
			if theirs != nil {
				word &^= theirs[w].Load()
			}
			n += mathbits.OnesCount64(word)
		}
	}
	return n
}
