package task

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// TestWatcherLimit checks the limit on one task's dependents. An extra dependent gets a specific
// error: immediately on the same shard, or after a cross-shard message otherwise.
func TestWatcherLimit(t *testing.T) {
	shards := map[uint32]*Tasks{}
	for shard := range uint32(2) {
		shards[shard+1], _ = newTestTasks(t, shard+1, ledgertest.NewMemCold())
	}
	index := uint64(0)
	apply := func(shardID uint32, c shard.Command) shard.Outcome {
		index++
		o, _ := shards[shardID].Apply(shard.At{Index: index, TimeMillis: 1000}, c.Append(nil), nil)
		return o
	}
	declare := func(id shard.TaskID, after ...shard.TaskID) shard.Outcome {
		s := Spec{Fleet: "default", Action: "vet", Target: "go", Guarantee: shard.AtLeastOnce, LeaseMillis: 1000, After: after}
		return apply(id.Shard(), &Declare{ID: id, RequestHash: DeclareHash(&s, &Terms{}), Spec: s})
	}
	on := shard.NewTaskID(1, 1000, 1)
	if o := declare(on); o.Code != shard.OK {
		t.Fatalf("%+v", o)
	}
	for i := range maxWatchers - 1 {
		if o := apply(1, &Watch{ID: on, Dependent: shard.NewTaskID(2, 1000, uint64(i)+10)}); o.Code != shard.OK {
			t.Fatalf("%d: %+v", i, o)
		}
	}
	last, over, away := shard.NewTaskID(1, 1000, 2), shard.NewTaskID(1, 1000, 3), shard.NewTaskID(2, 1000, 4)
	if o := declare(last, on); o.Code != shard.OK || o.State != shard.StateSubmitted {
		t.Fatalf("at the limit: %+v", o)
	}
	if o := declare(over, on); o.Code != shard.TooManyDependents || !strings.Contains(o.Detail, "10000") {
		t.Errorf("one over: %+v", o)
	}
	declare(away, on)
	for _, from := range []uint32{2, 1} { // the cross-shard request and its response
		for _, l := range shards[from].Outbox(10) {
			c, err := DecodeCommand(l.Command)
			if err != nil {
				t.Fatal(err)
			}
			apply(l.Shard, c)
		}
	}
	if x, _, _ := shards[2].Task(away); x.State != shard.StateFailed || !strings.HasPrefix(x.Error, "too_many_dependents: ") {
		t.Errorf("one over the limit, from another shard: %s %q", x.State, x.Error)
	}
	if x, _, _ := shards[1].Task(last); x.State != shard.StateSubmitted {
		t.Errorf("the one at the limit is %s", x.State)
	}
}

// TestStepLimit checks that a saga at the step limit finishes and a larger one is rejected.
func TestStepLimit(t *testing.T) {
	tasks, _ := newTestTasks(t, 1, ledgertest.NewMemCold())
	saga := &Saga{ID: shard.NewTaskID(1, 1000, 1), Fleet: "default", Session: "s", By: "ann", Steps: make([]shard.TaskID, MaxSteps+1)}
	for i := range saga.Steps {
		saga.Steps[i] = shard.NewTaskID(1, 1000, uint64(i)+10)
	}
	if o, _ := tasks.Apply(shard.At{Index: 1, TimeMillis: 1000}, saga.Append(nil), nil); o.Code != shard.Invalid || !strings.Contains(o.Detail, "step and size limits") {
		t.Errorf("one over: %+v", o)
	}
	saga.Steps = saga.Steps[:MaxSteps]
	if o, _ := tasks.Apply(shard.At{Index: 2, TimeMillis: 1000}, saga.Append(nil), nil); o.Code != shard.OK || o.State != shard.StateRolledBack {
		t.Errorf("at the limit: %+v", o)
	}
}
