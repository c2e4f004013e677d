//go:build e2e

package e2etest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

func TestBacklogOutlivesTheDefaultRetention(t *testing.T) {
	c := realtime.Start(t, 1, func(cfg *node.Config) { cfg.BootstrapExpect, cfg.Shards, cfg.TaskRetention = 1, 1, time.Minute })
	n := c.Nodes[0]
	if _, err := n.SetRetention(t.Context(), api.Retention{FleetID: "strict", TasksMillis: 60_000, KeysMillis: 60_000}); err != nil {
		t.Fatal(err)
	}
	strict := backlog.Spec("shop", "a", "a")
	strict.FleetID = "strict"
	ids := []string{c.Submit(n, backlog.Spec("shop", "a", "a")), c.Submit(n, strict), c.Submit(n, api.TaskSpec{Action: backlog.Action, Target: "other"})}
	for _, id := range ids {
		if _, err := n.Cancel(t.Context(), id, "alice", "x"); err != nil {
			t.Fatal(err)
		}
	}
	core := realtime.CoreOf(n)
	for _, age := range []time.Duration{backlog.Retention - time.Hour, backlog.Retention + time.Hour} {
		core.Tasks.Evict(1, core.NowMillis()+age.Milliseconds(), ledger.TaskID{})
		for i, id := range ids {
			if _, err := n.Task(t.Context(), id, 0); (err == nil) != (i == 0 && age < backlog.Retention) {
				t.Errorf("task %d after %v: %v", i, age, err)
			}
		}
	}
}
