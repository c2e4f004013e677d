package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/problem"
)

// An in-memory lease survives a restart: the holder keeps its task and epoch.
func TestHolderKeepsItsTaskThroughARestart(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, single)
	n := c.nodes[0]
	c.register(n, "a", "x:y")
	c.register(n, "b", "x:y")
	c.submit(n, api.TaskSpec{Action: "x", Target: "y"})
	first := c.lease(n, "a", 5)
	tid, err := ledger.ParseTaskID(first.TaskID)
	if err != nil {
		t.Fatal(err)
	}
	c.close()
	notes, err := os.ReadFile(filepath.Join(c.dir, "n1", lease.SavedLeasesFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, how := range []string{"in good order", "and again"} {
		c.open(1, single)
		n = c.nodes[0]
		if ls, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "b", WaitSeconds: 0.5}); err != nil || len(ls.Tasks) != 0 {
			t.Fatalf("%s: %+v was given to somebody else: %v", how, ls.Tasks, err)
		}
		if r, err := n.Renew(t.Context(), first.TaskID, api.Claim{AgentID: "a", Epoch: first.Epoch}); err != nil || r.State != "assigned" {
			t.Fatalf("%s: %+v, %v", how, r, err)
		}
		if how == "in good order" {
			c.close()
		}
	}
	if v := c.settle(n, "a", first, "complete"); v.Error != nil {
		t.Fatalf("%+v", v)
	}
	c.close()
	// Outdated saved leases do not revive a finished task.
	if err := os.WriteFile(filepath.Join(c.dir, "n1", lease.SavedLeasesFile), notes, 0o600); err != nil {
		t.Fatal(err)
	}
	c.open(1, single)
	n = c.nodes[0]
	if x := c.task(n, first.TaskID); x.State != "completed" || x.Attempts != 1 {
		t.Errorf("%s after %d attempts", x.State, x.Attempts)
	}
	c.eventually("the finished lease to be dropped", func() error {
		if list := n.core.Load().agents.Holds.Told(tid.Shard(), 0, 0); len(list) != 0 {
			return problem.Stale(list[0].ID, list[0].Epoch)
		}
		return nil
	})
}
