//go:build integration

package clustertest_test

import (
	"encoding/json"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestEffectWithALostInputEndsAndIsEvicted(t *testing.T) {
	o := nodetest.Options{Nodes: 1, Shards: 1, Config: func(cfg *node.Config) {
		cfg.AutoApprove, cfg.TaskRetention = []string{"*:*"}, time.Minute
	}}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		n, noise := c.Nodes[0], make([]byte, 15<<10)
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
		input, _ := json.Marshal(map[string][]byte{"data": noise})
		effect := api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: "k", Input: input, Verify: json.RawMessage(`{"action":"find"}`)}
		id := c.Submit(effect)
		c.Backup() // forces a checkpoint
		c.Advance(3 * time.Second)
		n.Stop()
		damageFile(t, n, "state/*.sst", "flip")
		n.Restart()
		c.AwaitReady()
		c.Register("worker", "pay:bank")
		// Only an attempt to lease the effect finds the damage, and a newer task could overtake it while the shard recovers.
		if got, err := c.Admin.Lease(t.Context(), api.LeaseRequest{AgentID: "worker", Max: 1, WaitSeconds: 10}); err != nil || len(got.Tasks) > 0 {
			t.Fatalf("got %+v, %v", got, err)
		}
		c.Submit(api.TaskSpec{Action: "pay", Target: "bank"})
		n.MustComplete("worker", c.Lease("worker"), "1")
		c.AwaitState(id, "cancelled")

		c.Advance(2 * time.Minute)
		_, err := c.Admin.Task(t.Context(), id, 0)
		c.ExpectCode("task_not_found", err)
		if again := c.Submit(effect); again != id {
			t.Errorf("the key of %s creates %s", id, again)
		}
	})
}

func TestFleetExportShowsALostHistory(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.Submit(api.TaskSpec{FleetID: "pay", Action: "secret", Target: "go"})
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		r, err := c.ClientIn("web", "ann", api.RoleAuditor).AuditExport(t.Context(), "")
		must(t, err)
		defer r.Close()
		export, err := io.ReadAll(r)
		must(t, err)
		if text := string(export); strings.Count(text, "is lost") != 2 || strings.Contains(text, "secret") {
			t.Errorf("want each shard's loss, and no other fleet's task:\n%s", text)
		}
	})
}
