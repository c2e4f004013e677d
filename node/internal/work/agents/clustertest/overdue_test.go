//go:build integration

package clustertest_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/stream"
)

// An agent lists a finished task in its hello to a node that cannot check it, and then moves on.
func TestEndedLeaseDoesNotFillTheConcurrencyLimit(t *testing.T) {
	runLanes(t, nodetest.Options{Shards: 2}, func(t *testing.T, x *laneRig) {
		manifest, err := json.Marshal(nodetest.Manifest("thief", 1, "chat:reply"))
		if err != nil {
			t.Fatal(err)
		}
		resume := ""
		open := func(n *nodetest.Node, held ...api.Held) stream.Worker {
			w, err := n.OpenWork(t.Context(), api.WorkHello{AgentID: "thief", Manifest: manifest, Resume: resume, Held: held})
			if err != nil {
				t.Fatal(err)
			}
			welcome, _ := w.Welcome()
			resume = welcome.Resume
			return w
		}
		w := open(x.lead)
		x.Submit(chat("", 0))
		first := takeOne(x.Cluster, w)
		if _, err := w.Settle(t.Context(), []api.Settlement{{TaskID: first.TaskID, Epoch: first.Epoch, Verdict: api.VerdictComplete}}); err != nil {
			t.Fatal(err)
		}
		x.Advance(settleTime)
		defer w.Close() // a lost agent's leases would be dropped on all nodes
		x.Partition(x.far)
		open(x.far, first).Close()
		x.Advance(time.Minute) // the node gives up its check
		x.Heal()
		x.AwaitPlacement()
		w = open(x.lead)
		defer w.Close()

		x.join("owner", x.lead, 1)
		x.started(x.Submit(chat("key", 0)), "owner", time.Minute)
		if waiting := x.Submit(chat("key", 0.2)); takeOne(x.Cluster, w).TaskID != waiting {
			t.Error("the idle agent did not steal the task from the busy owner's lane")
		}
	})
}
