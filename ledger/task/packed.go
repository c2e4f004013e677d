package task

import (
	"encoding/binary"

	"github.com/quorate/quorate/ledger/shard"
)

// PackedBrief is a [Brief] in 40 bytes. Waiting tasks mostly differ only in their IDs and times, so they share
// the other fields. The zero value unpacks to a zero Brief.
type PackedBrief struct {
	ID     shard.TaskID
	shared *Brief   // immutable; without the ID and the times that fit below
	times  [16]byte // a varint for each of Brief.times: its distance from the ID's time, or 0 if shared has it
}

// BriefPacker creates packed briefs. The zero value is ready to use.
type BriefPacker struct {
	shared map[Brief]*Brief
	recent [4]*Brief // newest first; comparing a few briefs is faster than hashing one
}

// maxSharedBriefs is the number of distinct briefs at which a packer starts over.
const maxSharedBriefs = 1 << 11

func (b *Brief) times() [4]*int64 {
	return [...]*int64{&b.CreatedMillis, &b.ReadyMillis, &b.NotBeforeMillis, &b.DeadlineMillis}
}

// Pack returns the packed form of b, and whether it had to allocate the shared fields.
func (k *BriefPacker) Pack(b Brief) (p PackedBrief, allocated bool) {
	p.ID, b.ID = b.ID, shard.TaskID{}
	room := p.times[:]
	for _, millis := range b.times() {
		var code [binary.MaxVarintLen64]byte
		size, distance := 1, *millis-p.ID.Millis()+1
		if *millis != 0 {
			size = binary.PutVarint(code[:], distance)
		}
		if size > len(room) {
			break
		}
		room = room[copy(room, code[:size]):]
		if distance != 0 {
			*millis = 0
		}
	}
	p.shared, allocated = k.intern(&b)
	return p, allocated
}

// intern returns an immutable copy of b, and whether that copy is new.
func (k *BriefPacker) intern(b *Brief) (shared *Brief, allocated bool) {
	for _, r := range k.recent {
		if r != nil && *r == *b {
			return r, false
		}
	}
	shared = k.shared[*b]
	if shared == nil {
		if k.shared == nil || len(k.shared) == maxSharedBriefs {
			k.shared = map[Brief]*Brief{}
		}
		shared, allocated = new(*b), true
		k.shared[*b] = shared
	}
	copy(k.recent[1:], k.recent[:])
	k.recent[0] = shared
	return shared, allocated
}

// Unpack returns the brief that was packed.
func (p *PackedBrief) Unpack() (b Brief) {
	if p.shared == nil {
		return b
	}
	b = *p.shared
	b.ID = p.ID
	rest := p.times[:]
	for _, millis := range b.times() {
		distance, size := binary.Varint(rest)
		if distance != 0 {
			*millis = p.ID.Millis() + distance - 1
		}
		rest = rest[size:]
	}
	return b
}
