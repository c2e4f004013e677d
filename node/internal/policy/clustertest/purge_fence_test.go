//go:build integration

package clustertest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// fannedOut is the number of children in fanOut. Their keys spread them over the shards.
const fannedOut = 8

// fanOut starts a workflow, and saves the steps of its children.
func (w *tenant) fanOut() ledger.TaskID {
	a := w.start(w.spec("flow"))
	for range fannedOut {
		child := w.spec("part")
		child.IdempotencyKey = child.Target
		a.save(api.StepRequest{Name: child.Target, Task: &child})
	}
	id, err := ledger.ParseTaskID(a.TaskID)
	w.ok(nil, err)
	return id
}

func (w *tenant) children() []api.Task {
	page, err := w.Admin.Tasks(w.t.Context(), api.TaskFilter{FleetID: w.fleet, Action: "part"})
	w.ok(nil, err)
	return page.Tasks
}

func (w *tenant) awaitChildren() {
	w.Eventually("all children exist", func() error {
		if n := len(w.children()); n != fannedOut {
			return fmt.Errorf("%d exist", n)
		}
		return nil
	})
}

func TestLateSpawnCreatesNoChildOfAPurgedFleet(t *testing.T) {
	inStoreCluster(t, func(c *nodetest.Cluster) {
		t := c.T()
		w := newTenant(c, "shop")
		parent := w.fanOut()
		w.awaitChildren()
		children := w.children()
		w.ok(c.Admin.PurgeFleet(t.Context(), w.fleet))

		for _, child := range children {
			id, _ := ledger.ParseTaskID(child.TaskID)
			spec := ledger.Spec{Fleet: w.fleet, Action: child.Action, Target: child.Target, Priority: ledger.PriorityNormal,
				Guarantee: ledger.AtLeastOnce, LeaseMillis: 60_000}
			create := &ledger.Submit{ID: id, RequestHash: ledger.RequestHash(&spec), Spec: spec}
			late := &task.Spawn{StepRef: task.StepRef{Parent: parent, Name: child.Target, First: 1}, Task: create.Append(nil)}
			w.ok(nil, c.Nodes[0].Router().Do(t.Context(), id.Shard(), []ledger.Command{late})[0].Err)
		}
		if left := w.children(); len(left) > 0 {
			t.Fatalf("late messages have created %d children again", len(left))
		}

		w = newTenant(c, w.fleet)
		start := time.Now()
		w.fanOut()
		w.awaitChildren()
		if waited := time.Since(start); waited > 10*time.Second {
			t.Errorf("the next tenant's children have waited for %v", waited)
		}
	})
}

// The former tenant's newest task came from a node whose clock was ahead.
func TestPurgeFenceOnlyDelaysTheChildrenOfANewFleet(t *testing.T) {
	inStoreCluster(t, func(c *nodetest.Cluster) {
		t := c.T()
		w, neighbor := newTenant(c, "shop"), newTenant(c, "neighbor")
		for shard := uint32(1); shard < c.Nodes[0].Router().Shards(); shard++ {
			w.commitTo(shard, &task.FencePurge{Fleet: w.fleet, NewestMillis: time.Now().Add(time.Hour).UnixMilli()})
		}
		w.fanOut()
		neighbor.fanOut()
		neighbor.awaitChildren()
		if len(w.children()) == fannedOut {
			t.Fatal("the fence has postponed no child")
		}
		c.Advance(task.PurgeFenceMillis * time.Millisecond)
		w.awaitChildren()
	})
}
