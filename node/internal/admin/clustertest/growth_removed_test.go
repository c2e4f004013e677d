//go:build integration

package clustertest_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestRemovedNodeDeniesNoTaskOfANewShard(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		removed := c.AddNode()
		c.AwaitPlacement()
		known := removed.Router().Shards()
		removed.Kill()
		c.RemoveNode(removed)
		growToSix(c)
		verdicts, err := c.Admin.SubmitBatch(t.Context(), keyedSpecs("k", 40))
		c.ExpectCode("", err)
		var ids []string
		for _, v := range verdicts {
			ids = append(ids, v.TaskID)
		}
		added := slices.IndexFunc(ids, func(id string) bool { return c.ShardOf(id) >= known })
		if added < 0 {
			t.Fatalf("no task is in a shard from %d", known)
		}
		removed.Restart()
		if status, body := removed.Fetch("GET", "/v1/tasks/"+ids[added], "", ""); status != http.StatusServiceUnavailable {
			t.Errorf("a task of a new shard at the removed node: %d %s, want 503", status, body)
		}
		removed.Kill()
		absent := ledger.NewTaskID(60, 1000, 1).String()
		if status, body := c.Leader(0).Fetch("GET", "/v1/tasks/"+absent, "", ""); status != http.StatusNotFound {
			t.Errorf("a task of a shard that does not exist: %d %s, want 404", status, body)
		}
	})
}
