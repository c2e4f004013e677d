package task

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// TestFiltersForgetEvictedTasks keeps a window of tasks while many more pass through. The filters stay near the size
// of the window, and the keys of the remaining tasks and tombstones still deduplicate at every step.
func TestFiltersForgetEvictedTasks(t *testing.T) {
	defer func(n int) { renewalEvictions = n }(renewalEvictions)
	renewalEvictions = 100
	const window, total, effectEvery = 600, 6000, 50
	cold := ledgertest.NewMemCold()
	s, _ := newTestTasks(t, 1, cold)
	apply := func(c shard.Command) shard.Outcome {
		o, _ := s.Apply(shard.At{Index: 1, TimeMillis: 10_000}, c.Append(nil), nil)
		return o
	}
	id := func(i int) shard.TaskID { return shard.NewTaskID(1, int64(1+i), uint64(i)) }
	submit := func(id shard.TaskID, i int) shard.Outcome {
		sp := testSpec()
		sp.Key = fmt.Sprint("key", i)
		if i%effectEvery != 0 {
			return apply(submitOf(id, sp))
		}
		sp.Guarantee = shard.ExactlyOnce
		return apply(&Declare{ID: id, RequestHash: RequestHash(&sp), Spec: sp, Terms: Terms{Verify: Hook{Action: "check", Target: "go"}}})
	}
	apply(&shard.Format{Version: shard.Format3})
	for i := range total {
		if o := submit(id(i), i); o.Code != shard.OK || o.Replayed || apply(&Cancel{ID: id(i), By: "ann"}).Code != shard.OK {
			t.Fatalf("task %d: %+v", i, o)
		}
		if i >= window {
			apply(&EvictEffects{BeforeMillis: 20_000, Effects: []EvictedEffect{{ID: id(i - window)}}})
		}
		if i%40 == 0 {
			puts, deletes, _ := s.Freeze()
			cold.Write(puts, deletes)
			s.renewal.steps = 1 // spreads a renewal over several checkpoints
			s.Thaw()
		}
		for k := 0; i%200 == 1 && k <= i; k++ {
			if k > i-window || k%effectEvery == 0 {
				if o := submit(shard.NewTaskID(1, 9000, uint64(k)), k); !o.Replayed || o.ID != id(k) {
					t.Fatalf("key %d after %d tasks: %+v", k, i, o)
				}
			}
			if _, found, err := s.Peek(id(k)); err != nil || found != (k > i-window) {
				t.Fatalf("task %d after %d tasks: found %v, %v", k, i, found, err)
			}
		}
	}
	if s.keys.names > 3*window || s.oldIDs.names > 5*window {
		t.Errorf("the filters hold %d keys and %d IDs", s.keys.names, s.oldIDs.names)
	}
}
