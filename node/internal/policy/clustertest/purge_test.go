//go:build integration

package clustertest_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// expectRefusal checks that a purge names a task, and changes nothing.
func (w *tenant) expectRefusal(taskID string) {
	w.t.Helper()
	revision := func() uint64 {
		f, err := w.Admin.Fleet(w.t.Context(), w.fleet)
		w.ok(nil, err)
		return f.Revision
	}
	bystander := w.submit(w.ann, w.spec("job"))
	before, state := revision(), w.Task(taskID).State
	_, err := w.Admin.PurgeFleet(w.t.Context(), w.fleet)
	if nodetest.Code(err) != "fleet_in_use" || !strings.Contains(err.Error(), taskID) {
		w.t.Fatalf("the purge returns %v, want fleet_in_use for %s", err, taskID)
	}
	if revision() != before || w.Task(taskID).State != state || w.Task(bystander).State != "ready" {
		w.t.Fatal("the refused purge has changed the fleet or a task")
	}
}

func TestPurgeRefusesUntilUndosHaveRun(t *testing.T) {
	inStoreCluster(t, func(c *nodetest.Cluster) {
		w := newTenant(c, "shop")
		completed, _ := w.oweUndo()
		completed.settle("complete")
		order, refund := w.oweUndo()
		w.expectRefusal(order.TaskID)

		w.finishTasks() // as the hint advises
		w.expectRefusal(order.TaskID)
		undo := w.hold(w.agent, refund)
		undo.settle("complete")
		w.AwaitState(order.TaskID, "rolled_back")
		w.ok(c.Admin.PurgeFleet(w.t.Context(), w.fleet))
	})
}

func TestPurgeRefusesUntilAPersonHasResolved(t *testing.T) {
	cases := map[string]func(*tenant) (taskID, resolution string){
		"failed rollback": func(w *tenant) (string, string) { return w.failRollback(), "rolled-back" },
		"no worker": func(w *tenant) (string, string) {
			order, refund := w.oweUndo()
			w.finishTasks()
			undos, err := w.Admin.Tasks(w.t.Context(), api.TaskFilter{FleetID: w.fleet, Action: refund.Action})
			w.ok(nil, err)
			w.ok(w.Admin.Cancel(w.t.Context(), undos.Tasks[0].TaskID, ""))
			return order.TaskID, "rolled-back"
		},
		"running effect": func(w *tenant) (string, string) {
			s := w.spec("charge")
			s.Guarantee, s.IdempotencyKey = "exactly_once", "charge-1"
			s.Verify = json.RawMessage(`{"action":"check"}`)
			id := w.start(s).TaskID
			w.expectRefusal(id)
			w.ok(w.Admin.Cancel(w.t.Context(), id, ""))
			return id, "completed"
		},
	}
	for name, prepare := range cases {
		t.Run(name, func(t *testing.T) {
			inStoreCluster(t, func(c *nodetest.Cluster) {
				w := newTenant(c, "shop")
				id, resolution := prepare(w)
				w.expectRefusal(id)
				w.ok(c.Admin.Resolve(w.t.Context(), id, api.Resolution{As: resolution, Evidence: "the bank's books"}))
				w.ok(c.Admin.PurgeFleet(w.t.Context(), w.fleet))
			})
		})
	}
}

func TestRemovalOfAClosedFleetNeedsAPurgeOfItsKeys(t *testing.T) {
	inStoreCluster(t, func(c *nodetest.Cluster) {
		w := newTenant(c, "shop")
		s := w.spec("chat")
		w.ok(w.send(w.ann, s, "1"))
		w.hold(w.agent, s).settle("complete")
		if err := c.Admin.RemoveFleet(w.t.Context(), w.fleet); err == nil || !strings.Contains(err.Error(), "key") {
			t.Errorf("the removal returns %v, want an error that names the kind key", err)
		}
	})
}
