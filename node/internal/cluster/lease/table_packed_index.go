package lease

import (
	"math/bits"

	"github.com/quorate/quorate/ledger"
)

// A map from IDs to packed slots would double their size. This index chains the slots themselves, at 4 bytes
// per bucket. It grows by one bucket at a time (linear hashing), so it never pauses the table. Invariants:
//
//   - A slot is in the index from its first packing until it is freed, even while it is unpacked.
//   - A link is a slot's index + 1, or 0 at the end of a chain.

const slotsPerBucket = 2 // at most, on average

func shortHash(id *ledger.TaskID) uint32 { return uint32(hashID(id) >> 32) }

// chain returns the first link of an ID's bucket. There must be a bucket.
func (x *packedSlots) chain(id *ledger.TaskID) *uint32 {
	last := uint32(len(x.buckets) - 1)
	mask := uint32(1)<<bits.Len32(last) - 1
	bucket := bits.Reverse32(shortHash(id)) & mask // only the high bits depend on the whole ID
	if bucket > last {
		bucket &= mask >> 1
	}
	return &x.buckets[bucket]
}

// linkTo returns the link to a task's slot, or else the end of its chain.
func (x *packedSlots) linkTo(id *ledger.TaskID) *uint32 {
	link := x.chain(id)
	for *link != 0 && !x.hasID(*link-1, id) {
		link = x.next(*link - 1)
	}
	return link
}

// find returns the slot of a task that is in the index.
func (x *packedSlots) find(id *ledger.TaskID) (uint32, bool) {
	if x.indexed == 0 {
		return 0, false
	}
	link := *x.linkTo(id)
	return link - 1, link != 0
}

func (x *packedSlots) index(i uint32) {
	x.indexed++
	if x.indexed > slotsPerBucket*len(x.buckets) {
		x.addBucket()
	}
	x.prepend(i)
}

func (x *packedSlots) unindex(i uint32) {
	x.indexed--
	p := x.get(i)
	*x.linkTo(&p.brief.ID) = p.next
}

func (x *packedSlots) prepend(i uint32) {
	id := x.get(i).brief.ID
	first := x.chain(&id)
	*x.next(i) = *first
	*first = i + 1
}

// addBucket splits the bucket whose number is the new one's without its highest bit.
func (x *packedSlots) addBucket() {
	added := uint(len(x.buckets))
	x.buckets = append(x.buckets, 0)
	split := added &^ (1 << bits.Len(added>>1))
	link := x.buckets[split]
	x.buckets[split] = 0
	for link != 0 {
		i := link - 1
		link = *x.next(i)
		x.prepend(i)
	}
}
