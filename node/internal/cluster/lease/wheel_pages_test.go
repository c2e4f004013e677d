package lease

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
)

func TestPagedTimersFireLikeLinkedOnes(t *testing.T) {
	const firstPaged = linkedSlots + pageSlots - 1
	for _, slots := range []uint32{2, 3 * pageSlots} { // with 2, the wheel is often empty
		r := testseed.Rand(1, uint64(slots))
		var linked, paged wheel
		now := int64(scriptStart)
		for step := range 30_000 {
			slot := r.Uint32N(slots)
			switch r.IntN(3) {
			case 0:
				due := now - 1000 + r.Int64N(1<<(10+r.IntN(40)))
				linked.arm(slot, due)
				paged.arm(firstPaged+slot, due)
			case 1:
				linked.disarm(slot)
				paged.disarm(firstPaged + slot)
			default:
				now += r.Int64N(1 << r.IntN(19))
				var got, want []uint32
				linked.advance(now, func(s uint32) { want = append(want, s) })
				paged.advance(now, func(s uint32) { got = append(got, s-firstPaged) })
				slices.Sort(got)
				slices.Sort(want)
				if !slices.Equal(got, want) || paged.pending != linked.pending {
					t.Fatalf("%d slots, step %d: %v fired and %d are pending, want %v and %d", slots, step, got, paged.pending, want, linked.pending)
				}
			}
		}
	}
}
