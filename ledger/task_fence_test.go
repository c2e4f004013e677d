package ledger

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
)

func fullGrowthCommands() []Command {
	return []Command{&Grow{8, GrowthAnnounce}, &GrowthLimit{16, "bob"}, &Fence{Generations{3, 12}, 77, [][16]byte{{1}, {2}}},
		&WithdrawVerdict{NewTaskID(1, 2, 3), "ann", "wrong scorer"}, &CertificateRestore{"w1", "collapsed", "ann"}}
}

func lastOwner(g Generations, key string) uint32 {
	hash, _ := MovableKey("f", key)
	shard := g.FirstOwner("f", key)
	for range g {
		shard = g.NextOwner(shard, &hash)
	}
	return shard
}

func TestGrowthDividesKeysEvenly(t *testing.T) {
	g, counts := Generations{3, 6, 24}, map[uint32]int{}
	for i := range 24_000 {
		key := fmt.Sprint("k", i)
		was, is := lastOwner(g[:2], key), lastOwner(g, key)
		counts[is]++
		if (is-1)%6+1 != was || is != lastOwner(Generations{3, 24}, key) || g.AlwaysOwns(was, "f", key) && is != was {
			t.Fatalf("key %s went from shard %d to %d", key, was, is)
		}
	}
	for shard := uint32(1); shard <= 24; shard++ {
		if n := counts[shard]; n < 880 || n > 1120 {
			t.Errorf("shard %d owns %d of 24,000 keys", shard, n)
		}
	}
}

func TestGrowthStepsKeepTheirOrder(t *testing.T) {
	newMembersFixture(t, Format3, 6).want(UpgradeNotFinished, &Grow{8, GrowthPlace})
	newMembersFixture(t, Format4, 3).want(NotDue, &Grow{8, GrowthPlace})
	f := newMembersFixture(t, Format4, 6)
	f.want(OK, &GrowthLimit{TaskShards: 16})
	for _, c := range []Grow{{0, GrowthPlace}, {1, GrowthPlace}, {6, GrowthPlace}, {32, GrowthPlace}, {8, GrowthAnnounce}} {
		f.want(NotDue, &c)
	}
	for i, shards := range []uint32{2, 9, 9} {
		step := GrowthStep(i + 1)
		f.want(NotDue, &Grow{8, step + 1})
		f.want(OK, &Grow{8, step})
		f.restart()
		f.want(NotDue, &Grow{8, step})
		if step != GrowthOpen {
			f.want(NotDue, &Grow{16, GrowthPlace})
		}
		if g := f.Growth(); f.Cluster().Shards != shards || len(g.Founders[8]) != 3 || g.Founders[1] != nil {
			t.Fatalf("after step %d: %+v, %+v", step, f.Cluster(), g)
		}
	}
	f.want(Invalid, &GrowthLimit{TaskShards: 4})
	f.want(OK, &Grow{16, GrowthPlace})
	f.want(OK, &ClusterRestored{ClusterID: [16]byte{9}, From: [16]byte{1}, Name: "c", Shards: 9, Members: []Node{{RaftID: 99, NodeID: "m"}}})
	if g := f.Growth(); !reflect.DeepEqual(g, Growth{Generations: Generations{1, 8}, Limit: 16}) {
		t.Errorf("after a restore: %+v", g)
	}
}

// fencedShard writes a checkpoint and restarts after every command.
func fencedShard(t *testing.T, shard uint32) (*Tasks, func(Code, Command) Outcome) {
	cold, at := newMemCold(), At{Term: 2, TimeMillis: 10_000}
	s, _ := newTestTasks(t, shard, cold)
	want := func(code Code, c Command) Outcome {
		t.Helper()
		at.Index++
		o, _ := s.Apply(at, c.Append(nil), nil)
		puts, deletes, meta := s.Freeze()
		cold.write(puts, deletes)
		if err := s.Restore(meta); err != nil || o.Code != code {
			t.Fatalf("%T: %+v, %v; want %v", c, o, err, code)
		}
		return o
	}
	want(OK, &AuditFormat{AuditFormatNow})
	want(OK, &Format{Format4})
	return s, want
}

// effectOfShardTwo returns an effect whose key the second of two shards owns.
func effectOfShardTwo(shard uint32, n uint64) *Declare {
	key := fmt.Sprint(n)
	for lastOwner(Generations{1, 2}, key) != 2 {
		key += "k"
	}
	return &Declare{ID: NewTaskID(shard, 10_000, n), Terms: Terms{Verifier: "ann"},
		Spec: Spec{Fleet: "f", Action: "a", Target: "t", Key: key, LeaseMillis: 1000, Guarantee: ExactlyOnce}}
}

func TestFenceKeepsOnlyKnownKeys(t *testing.T) {
	s, want := fencedShard(t, 1)
	old, fresh := effectOfShardTwo(1, 1), effectOfShardTwo(1, 2)
	hash, _ := MovableKey("f", old.Spec.Key)
	want(OK, old)
	want(OK, &Fence{Generations: Generations{1, 2}})
	want(Invalid, &Fence{Generations: Generations{1, 4}})
	want(Moved, fresh)
	want(Moved, &Recall{Fleet: "f", Key: fresh.Spec.Key})
	for _, c := range []Command{&Cancel{ID: old.ID}, &EvictEffects{20_000, []EvictedEffect{{ID: old.ID}}}} {
		want(OK, c)
		if !want(OK, old).Replayed || s.PassesOn(&hash) {
			t.Fatalf("the key is gone after %T", c)
		}
	}
	want(OK, &ExpireTombstones{20_000, []TaskID{old.ID}})
	want(Moved, old)
	if !s.PassesOn(&hash) {
		t.Error("an expired key is not passed on")
	}
	want(OK, &ClusterRestored{ClusterID: [16]byte{9}, From: [16]byte{1}, Name: "c", Shards: 2, Members: []Node{{RaftID: 99, NodeID: "m"}}})
	want(OK, fresh) // the backup lacks the second shard
}

func TestFencePassesOnDoubts(t *testing.T) {
	_, want := fencedShard(t, 2)
	marked, ofOldParent, other := effectOfShardTwo(2, 1), effectOfShardTwo(2, 2), effectOfShardTwo(2, 3)
	ofOldParent.Spec.Parent = NewTaskID(1, 4000, 1)
	mark, _ := MovableKey("f", marked.Spec.Key)
	want(OK, &Fence{Generations{1, 2}, 5000, [][16]byte{mark}})
	got := []State{want(OK, marked).State, want(OK, ofOldParent).State, want(OK, other).State}
	if !slices.Equal(got, []State{StateUnknown, StateUnknown, StateReady}) {
		t.Errorf("states: %v", got)
	}
}
