package task

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func effectWithSecret(key string, id shard.TaskID) *Declare {
	secret := []byte(`"secret"`)
	return &Declare{ID: id, Spec: Spec{Fleet: "f", Action: "pay", Target: "bank", Guarantee: shard.ExactlyOnce, Key: key, Input: secret, LeaseMillis: 1000},
		Terms: Terms{Verify: Hook{Action: "check", Target: "bank", Input: secret}}}
}

// Key lookups must not depend on when checkpoints and restarts occur relative to eviction, expiry
// and reuse.
func TestTombstonesAcrossCheckpoints(t *testing.T) {
	rng, cold := testseed.Rand(1, 2), ledgertest.NewMemCold()
	s, at := NewTasks(1, cold, func([]byte) {}), shard.At{Term: 1, TimeMillis: 1000}
	apply := func(c shard.Command) shard.Outcome {
		at.Index, at.TimeMillis = at.Index+1, at.TimeMillis+1
		o, _ := s.Apply(at, c.Append(nil), nil)
		return o
	}
	apply(&shard.Format{Version: shard.Format3})
	taken := map[string]shard.TaskID{}
	step := func() {
		key, id := fmt.Sprint("secret", rng.IntN(4)), shard.NewTaskID(1, at.TimeMillis, 1)
		o := apply(effectWithSecret(key, id))
		switch old, ok := taken[key]; {
		case o.Code != shard.OK || o.Replayed != ok || ok && (o.ID != old || o.State != shard.StateCancelled):
			t.Fatalf("entry %d: key taken %v, outcome %+v", at.Index, ok, o)
		case !ok:
			apply(&Cancel{ID: id})
			apply(&EvictEffects{BeforeMillis: at.TimeMillis + 1, Effects: []EvictedEffect{{ID: id}}})
			apply(&ExpireTombstones{BeforeMillis: id.Millis(), IDs: []shard.TaskID{id}}) // too early
			taken[key] = id
		case rng.IntN(2) == 0:
			apply(&ExpireTombstones{BeforeMillis: at.TimeMillis, IDs: []shard.TaskID{old}})
			delete(taken, key)
		}
	}
	for range 500 {
		step()
		puts, deletes, meta := s.Freeze()
		if rng.IntN(4) == 0 {
			cold.Write(puts, deletes)
			if err := s.Restore(meta); err != nil {
				t.Fatal(err)
			}
			continue
		}
		step()
		cold.Write(puts, deletes)
		step()
		s.Thaw()
		if ids, _, err := s.ExpiredTombstones(at.TimeMillis, shard.TaskID{}); err != nil || len(ids) != len(taken) {
			t.Fatalf("%d tombstones, want %d: %v", len(ids), len(taken), err)
		}
	}
	puts, deletes, _ := s.Freeze()
	cold.Write(puts, deletes)
	s.Thaw()
	if tasks, _ := s.InMemory(); tasks+len(s.pending) > 0 || len(cold.Rows) != 2*len(taken) {
		t.Errorf("%d tasks and %d rows in memory, %d rows for %d keys", tasks, len(s.pending), len(cold.Rows), len(taken))
	}
	for key, row := range cold.Rows {
		if bytes.Contains(row, []byte("secret")) {
			t.Errorf("row %x keeps a payload", key)
		}
	}
}
