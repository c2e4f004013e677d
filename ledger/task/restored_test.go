package task

import (
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// TestRestoredTasks checks that a restore revokes everything the old cluster granted and preserves
// the rest.
func TestRestoredTasks(t *testing.T) {
	cold := ledgertest.NewMemCold()
	s, j := newTestTasks(t, 1, cold)
	apply := func(c shard.Command) shard.Outcome {
		o, _ := s.Apply(shard.At{Index: 1, TimeMillis: 1000}, c.Append(nil), nil)
		return o
	}
	keyed := testSpec()
	keyed.Key = "k"
	open, done, doubt := shard.NewTaskID(1, 1, 1), shard.NewTaskID(1, 1, 2), shard.NewTaskID(1, 1, 3)
	apply(submitOf(open, testSpec()))
	apply(submitOf(done, keyed))
	apply(&Complete{ID: done, Agent: "w", Epoch: 5})
	puts, deletes, _ := s.Freeze()
	cold.Write(puts, deletes)
	s.Thaw()
	declare := func(id shard.TaskID, guarantee shard.Guarantee, terms Terms, agent string) {
		spec := testSpec()
		spec.Guarantee, spec.Key = guarantee, id.String()
		if o := apply(&Declare{ID: id, RequestHash: DeclareHash(&spec, &terms), Spec: spec, Terms: terms, Agent: agent, Node: "n"}); o.Code != shard.OK || o.State != shard.StateRunning {
			t.Fatalf("declared: %+v", o)
		}
	}
	again := shard.NewTaskID(1, 1, 4)
	declare(doubt, shard.ExactlyOnce, Terms{Self: true, Verify: Hook{Action: "look", Target: "up"}}, "w")
	declare(again, shard.AtLeastOnce, Terms{Self: true}, "w")
	restored := &shard.ClusterRestored{ClusterID: [16]byte{1}, From: [16]byte{2}, Name: "q", Shards: 2, Members: []shard.Node{{RaftID: 9, NodeID: "n"}}, EpochFloor: 100, Source: "backup"}
	if o := apply(restored); o.Code != shard.OK {
		t.Fatal(o)
	}
	checkInvariants(t, s)
	if x, _, _ := s.Task(doubt); x.State != shard.StateUnknown || x.Epoch != 100 {
		t.Errorf("the running exactly_once task is %s at epoch %d", x.State, x.Epoch)
	}
	if n := s.Counts()[shard.StateReady]; n != 2 {
		t.Errorf("%d tasks are ready, want the waiting task and the verify task", n)
	}
	if x, _, _ := s.Task(again); x.State != shard.StateSubmitted || x.Attempts != 1 || x.Epoch != 100 {
		t.Errorf("the repeatable task is %s at epoch %d after %d attempts", x.State, x.Epoch, x.Attempts)
	}
	if o := apply(&Complete{ID: doubt, Agent: "w", Epoch: 1}); o.Code != shard.StaleLease {
		t.Errorf("the old holder of the unknown task: %+v", o)
	}
	if o := apply(&Complete{ID: open, Agent: "w", Epoch: 100}); o.Code != shard.StaleLease {
		t.Errorf("the old cluster's last epoch: %+v", o)
	}
	if o := apply(&Complete{ID: done, Agent: "w", Epoch: 5}); o.Code != shard.OK || !o.Replayed {
		t.Errorf("a repeated completion: %+v", o)
	}
	if o := apply(submitOf(shard.NewTaskID(1, 2, 9), keyed)); o.ID != done || !o.Replayed {
		t.Errorf("an idempotency key from before the restore: %+v", o)
	}
	if o := apply(&Complete{ID: open, Agent: "w", Epoch: 101}); o.Code != shard.OK {
		t.Errorf("the new cluster's first epoch: %+v", o)
	}
	for _, broken := range []func(*shard.ClusterRestored){
		func(c *shard.ClusterRestored) { c.ClusterID = c.From },
		func(c *shard.ClusterRestored) { c.ClusterID = [16]byte{} },
		func(c *shard.ClusterRestored) { c.Name = "" },
		func(c *shard.ClusterRestored) { c.Members = nil },
		func(c *shard.ClusterRestored) { c.Members = []shard.Node{{NodeID: "n"}} },
	} {
		c := *restored
		broken(&c)
		if o := apply(&c); o.Code != shard.Invalid {
			t.Errorf("%+v: %+v", c, o)
		}
	}
	ledgertest.CheckChain(t, 1, j.Records, s.Head())
}
