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
	last   *Brief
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
	if k.last == nil || *k.last != b {
		k.last = k.shared[b]
	}
	if k.last == nil {
		if k.shared == nil || len(k.shared) == maxSharedBriefs {
			k.shared = map[Brief]*Brief{}
		}
		k.last, allocated = new(b), true
		k.shared[b] = k.last
	}
	p.shared = k.last
	return p, allocated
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
