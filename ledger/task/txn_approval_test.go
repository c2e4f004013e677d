package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestSameActor(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"ann", "ann", true}, {"ann", "Ann", true}, {"ann", "ben", false}, {"ann", "anna", false}, {"ann", "ann@vm", true}, {"ann@vm", "ANN@VM", true},
		{"ann@vm", "ann@vm2", false}, {"ann@vm", "ann@vm@x", false}, {"ann@", "ann", true}, {"", "", true}, {"", "@vm", false}, {"", "ann", false}, {"Ä", "ä", false},
	} {
		if shard.SameActor(c.a, c.b) != c.same || shard.SameActor(c.b, c.a) != c.same {
			t.Errorf("%q and %q: want %v", c.a, c.b, c.same)
		}
	}
}
