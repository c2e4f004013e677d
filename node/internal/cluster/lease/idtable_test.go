package lease

import (
	"maps"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger"
)

// The table behaves like a map under random operations.
func TestIDTable(t *testing.T) {
	r := testseed.Rand(1, 2)
	var x idTable[uint32]
	want := map[ledger.TaskID]uint32{}
	same := func() {
		if got := maps.Collect(x.all()); x.count != len(want) || !maps.Equal(got, want) {
			t.Fatalf("%d of %d entries", len(got), len(want))
		}
	}
	for round := range 200_000 {
		// Use few IDs, some of which differ in only one half.
		id := ledger.NewTaskID(1+r.Uint32N(2), int64(r.Uint32N(50)), r.Uint64N(50))
		if v := x.find(&id); (v != nil) != (want[id] != 0) || v != nil && *v != want[id] {
			t.Fatalf("round %d: found %v, want %d", round, v, want[id])
		}
		switch r.Uint32N(20) {
		case 0, 1, 2, 3, 4, 5, 6, 7, 8, 9:
			x.remove(&id)
			delete(want, id)
		default:
			*x.put(&id) = uint32(round + 1)
			want[id] = uint32(round + 1)
		}
		if round%10_000 == 0 {
			same()
		}
	}
	same()
	x.clear()
	clear(want)
	same()
}
