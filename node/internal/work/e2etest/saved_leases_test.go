//go:build e2e

package e2etest_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/problem"
)

// An in-memory lease survives a restart: the holder keeps its task and epoch.
func TestHolderKeepsItsTaskThroughARestart(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 1, realtime.Single)
	n := c.Nodes[0]
	c.Register(n, "a", "x:y")
	c.Register(n, "b", "x:y")
	c.Submit(n, api.TaskSpec{Action: "x", Target: "y"})
	first := c.Lease(n, "a", 5)
	tid, err := ledger.ParseTaskID(first.TaskID)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	notes, err := os.ReadFile(filepath.Join(c.Dir, "n1", lease.SavedLeasesFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, how := range []string{"in good order", "and again"} {
		c.Open(1, realtime.Single)
		n = c.Nodes[0]
		if ls, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "b", WaitSeconds: 0.5}); err != nil || len(ls.Tasks) != 0 {
			t.Fatalf("%s: %+v was given to somebody else: %v", how, ls.Tasks, err)
		}
		if r, err := n.Renew(t.Context(), first.TaskID, api.Claim{AgentID: "a", Epoch: first.Epoch}); err != nil || r.State != "assigned" {
			t.Fatalf("%s: %+v, %v", how, r, err)
		}
		if how == "in good order" {
			c.Close()
		}
	}
	if v := c.Settle(n, "a", first, "complete"); v.Error != nil {
		t.Fatalf("%+v", v)
	}
	c.Close()
	// Outdated saved leases do not revive a finished task.
	if err := os.WriteFile(filepath.Join(c.Dir, "n1", lease.SavedLeasesFile), notes, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Open(1, realtime.Single)
	n = c.Nodes[0]
	if x := c.Task(n, first.TaskID); x.State != "completed" || x.Attempts != 1 {
		t.Errorf("%s after %d attempts", x.State, x.Attempts)
	}
	c.Eventually("the finished lease to be dropped", func() error {
		if list := realtime.CoreOf(n).Agents.Holds.Told(tid.Shard(), 0, 0); len(list) != 0 {
			return problem.Stale(list[0].ID, list[0].Epoch)
		}
		return nil
	})
}
