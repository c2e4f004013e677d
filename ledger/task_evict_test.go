package ledger

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
)

func effectWithSecret(key string, id TaskID) *Declare {
	secret := []byte(`"secret"`)
	return &Declare{ID: id, Spec: Spec{Fleet: "f", Action: "pay", Target: "bank", Guarantee: ExactlyOnce, Key: key, Input: secret, LeaseMillis: 1000},
		Terms: Terms{Verify: Hook{Action: "check", Target: "bank", Input: secret}}}
}

// Key lookups must not depend on when checkpoints and restarts occur relative to eviction, expiry
// and reuse.
func TestTombstonesAcrossCheckpoints(t *testing.T) {
	rng, cold := testseed.Rand(1, 2), newMemCold()
	s, at := NewTasks(1, cold, func([]byte) {}), At{Term: 1, TimeMillis: 1000}
	apply := func(c Command) Outcome {
		at.Index, at.TimeMillis = at.Index+1, at.TimeMillis+1
		o, _ := s.Apply(at, c.Append(nil), nil)
		return o
	}
	apply(&Format{Version: Format3})
	taken := map[string]TaskID{}
	step := func() {
		key, id := fmt.Sprint("secret", rng.IntN(4)), NewTaskID(1, at.TimeMillis, 1)
		o := apply(effectWithSecret(key, id))
		switch old, ok := taken[key]; {
		case o.Code != OK || o.Replayed != ok || ok && (o.ID != old || o.State != StateCancelled):
			t.Fatalf("entry %d: key taken %v, outcome %+v", at.Index, ok, o)
		case !ok:
			apply(&Cancel{ID: id})
			apply(&EvictEffects{BeforeMillis: at.TimeMillis + 1, Effects: []EvictedEffect{{ID: id}}})
			apply(&ExpireTombstones{BeforeMillis: id.Millis(), IDs: []TaskID{id}}) // too early
			taken[key] = id
		case rng.IntN(2) == 0:
			apply(&ExpireTombstones{BeforeMillis: at.TimeMillis, IDs: []TaskID{old}})
			delete(taken, key)
		}
	}
	for range 500 {
		step()
		puts, deletes, meta := s.Freeze()
		if rng.IntN(4) == 0 {
			cold.write(puts, deletes)
			if err := s.Restore(meta); err != nil {
				t.Fatal(err)
			}
			continue
		}
		step()
		cold.write(puts, deletes)
		step()
		s.Thaw()
		if ids, _, err := s.ExpiredTombstones(at.TimeMillis, TaskID{}); err != nil || len(ids) != len(taken) {
			t.Fatalf("%d tombstones, want %d: %v", len(ids), len(taken), err)
		}
	}
	puts, deletes, _ := s.Freeze()
	cold.write(puts, deletes)
	s.Thaw()
	if tasks, _ := s.InMemory(); tasks+len(s.pending) > 0 || len(cold.rows) != 2*len(taken) {
		t.Errorf("%d tasks and %d rows in memory, %d rows for %d keys", tasks, len(s.pending), len(cold.rows), len(taken))
	}
	for key, row := range cold.rows {
		if bytes.Contains(row, []byte("secret")) {
			t.Errorf("row %x keeps a payload", key)
		}
	}
}
