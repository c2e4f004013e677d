package task

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestHooksOfACriticalTaskAreCritical(t *testing.T) {
	for _, c := range []struct {
		format     shard.Format
		task, want Priority
	}{
		{shard.Format{Version: shard.Format4}, PriorityCritical, PriorityHigh},
		{shard.Format{Version: shard.Format5}, PriorityCritical, PriorityCritical},
		{shard.Format{Version: shard.Format5}, PriorityLow, PriorityHigh},
	} {
		w := newStepWorld(t, 0)
		w.apply(1, &c.format)
		id := shard.NewTaskID(1, w.now, 1)
		spec := testSpec()
		spec.Key = "k"
		spec.Guarantee = shard.ExactlyOnce
		spec.Priority = c.task
		terms := Terms{Self: true, Verify: Hook{Action: "check", Target: "x"}}
		o := w.apply(1, &Declare{ID: id, RequestHash: DeclareHash(&spec, &terms), Spec: spec, Terms: terms, Agent: "w", Node: "n1"})
		w.apply(1, &Doubt{ID: id, Agent: "w", Epoch: o.Epoch})
		var got []Priority
		for _, x := range w.allTasks(1) {
			if x.Spec.Parent == id {
				got = append(got, x.Spec.Priority)
			}
		}
		if !slices.Equal(got, []Priority{c.want}) {
			t.Errorf("format %d, %s task: its hooks are %v, want %s", c.format.Version, c.task, got, c.want)
		}
	}
}
