package task

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// fencedShard writes a checkpoint and restarts after every command.
func fencedShard(t *testing.T, shardID uint32) (*Tasks, func(shard.Code, shard.Command) shard.Outcome) {
	cold, at := ledgertest.NewMemCold(), shard.At{Term: 2, TimeMillis: 10_000}
	s, _ := newTestTasks(t, shardID, cold)
	want := func(code shard.Code, c shard.Command) shard.Outcome {
		t.Helper()
		at.Index++
		o, _ := s.Apply(at, c.Append(nil), nil)
		puts, deletes, meta := s.Freeze()
		cold.Write(puts, deletes)
		if err := s.Restore(meta); err != nil || o.Code != code {
			t.Fatalf("%T: %+v, %v; want %v", c, o, err, code)
		}
		return o
	}
	want(shard.OK, &shard.AuditFormat{Version: shard.AuditFormatNow})
	want(shard.OK, &shard.Format{Version: shard.Format4})
	return s, want
}

// effectOfShardTwo returns an effect whose key the second of two shards owns.
func effectOfShardTwo(shardID uint32, n uint64) *Declare {
	key := fmt.Sprint(n)
	for {
		hash, _ := shard.MovableKey("f", key)
		if (shard.Generations{1, 2}).NextOwner(1, &hash) == 2 {
			break
		}
		key += "k"
	}
	return &Declare{ID: shard.NewTaskID(shardID, 10_000, n), Terms: Terms{Verifier: "ann"},
		Spec: Spec{Fleet: "f", Action: "a", Target: "t", Key: key, LeaseMillis: 1000, Guarantee: shard.ExactlyOnce}}
}

func TestFenceKeepsOnlyKnownKeys(t *testing.T) {
	s, want := fencedShard(t, 1)
	old, fresh := effectOfShardTwo(1, 1), effectOfShardTwo(1, 2)
	hash, _ := shard.MovableKey("f", old.Spec.Key)
	want(shard.OK, old)
	want(shard.OK, &Fence{Generations: shard.Generations{1, 2}})
	want(shard.Invalid, &Fence{Generations: shard.Generations{1, 4}})
	want(shard.Moved, fresh)
	want(shard.Moved, &Recall{Fleet: "f", Key: fresh.Spec.Key})
	for _, c := range []shard.Command{&Cancel{ID: old.ID}, &EvictEffects{20_000, []EvictedEffect{{ID: old.ID}}}} {
		want(shard.OK, c)
		if !want(shard.OK, old).Replayed || s.PassesOn(&hash) {
			t.Fatalf("the key is gone after %T", c)
		}
	}
	want(shard.OK, &ExpireTombstones{20_000, []shard.TaskID{old.ID}})
	want(shard.Moved, old)
	if !s.PassesOn(&hash) {
		t.Error("an expired key is not passed on")
	}
	want(shard.OK, &shard.ClusterRestored{ClusterID: [16]byte{9}, From: [16]byte{1}, Name: "c", Shards: 2, Members: []shard.Node{{RaftID: 99, NodeID: "m"}}})
	want(shard.OK, fresh) // the backup lacks the second shard
}

func TestFencePassesOnDoubts(t *testing.T) {
	_, want := fencedShard(t, 2)
	marked, ofOldParent, other := effectOfShardTwo(2, 1), effectOfShardTwo(2, 2), effectOfShardTwo(2, 3)
	ofOldParent.Spec.Parent = shard.NewTaskID(1, 4000, 1)
	mark, _ := shard.MovableKey("f", marked.Spec.Key)
	want(shard.OK, &Fence{shard.Generations{1, 2}, 5000, [][16]byte{mark}})
	got := []shard.State{want(shard.OK, marked).State, want(shard.OK, ofOldParent).State, want(shard.OK, other).State}
	if !slices.Equal(got, []shard.State{shard.StateUnknown, shard.StateUnknown, shard.StateReady}) {
		t.Errorf("states: %v", got)
	}
}
