package members

import (
	"testing"
	"time"
)

func TestSuccessor(t *testing.T) {
	// Nodes lie on a line, at the given round-trip time in milliseconds from its start. Node 1 is preferred.
	for _, c := range []struct {
		name         string
		at           []int
		leader, want uint64
	}{
		{"LAN", []int{0, 3, 5}, 3, 1},
		{"equally distant", []int{0, 100, 200}, 2, 1},
		{"the far node does not take over", []int{200, 0, 1}, 2, 0},
		{"the balance skips the far node", []int{200, 0, 1}, 3, 2},
		{"a far leader hands over", []int{200, 0, 1}, 1, 2},
		{"between the limits the leader stays", []int{17, 0, 1}, 1, 0},
		{"between the limits it does not return", []int{17, 0, 1}, 2, 0},
		{"two of five are no quorum", []int{0, 1, 100, 101, 102}, 1, 3},
	} {
		ids := []uint64{1, 2, 3, 4, 5}[:len(c.at)]
		x, ok := measureNearness(ids, len(ids), func(a, b uint64) (time.Duration, bool) {
			return (time.Duration(c.at[a-1]-c.at[b-1]) * time.Millisecond).Abs(), true
		})
		if got := x.successor(c.leader, ids, func(uint64) bool { return true }); !ok || got != c.want {
			t.Errorf("%s: successor %d (measured: %v), want %d", c.name, got, ok, c.want)
		}
		if got := x.successor(c.leader, []uint64{c.leader%3 + 1}, func(uint64) bool { return true }); got == 0 {
			t.Errorf("%s: a leader that loses its replica has no successor", c.name)
		}
	}
}
