//go:build e2e

package e2etest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Finished tasks and their keys are evicted after the retention period. Unfinished tasks and audit
// records stay.
func TestRetention(t *testing.T) {
	c := realtime.Start(t, 1, func(cfg *node.Config) { cfg.BootstrapExpect, cfg.Shards = 1, 1 })
	n := c.Nodes[0]
	ended := c.Submit(n, api.TaskSpec{Action: "vet", Target: "go", IdempotencyKey: "k"})
	open := c.Submit(n, api.TaskSpec{Action: "vet", Target: "go"})
	if _, err := n.Cancel(t.Context(), ended, "alice", "x"); err != nil {
		t.Fatal(err)
	}
	core := realtime.CoreOf(n)
	if _, err := n.SetRetention(t.Context(), api.Retention{FleetID: "*", TasksMillis: 3600_000, KeysMillis: 60_000, By: "alice"}); err != nil {
		t.Fatal(err)
	}
	evict := func(after time.Duration) {
		core.Tasks.Evict(1, core.NowMillis()+after.Milliseconds(), ledger.TaskID{})
	}
	evict(59 * time.Minute) // the key has expired, but the task has not
	if _, err := n.Task(t.Context(), ended, 0); err != nil {
		t.Fatalf("evicted before its time: %v", err)
	}
	evict(time.Hour + time.Second)
	if _, err := n.Task(t.Context(), ended, 0); problem.From(err).Code != "task_not_found" {
		t.Errorf("not evicted: %v", err)
	}
	if _, err := n.Task(t.Context(), open, 0); err != nil {
		t.Errorf("an open task: %v", err)
	}
	if again := c.Submit(n, api.TaskSpec{Action: "vet", Target: "go", IdempotencyKey: "k"}); again == ended {
		t.Error("the idempotency key was not evicted")
	}
	p, err := n.Audit(t.Context(), api.AuditFilter{Shard: -1, TaskID: ended})
	if err != nil || len(p.Records) != 2 {
		t.Errorf("%d records, %v", len(p.Records), err)
	}
	if _, err := node.Open(node.Config{DataDir: t.TempDir(), TaskRetention: time.Second}); err == nil {
		t.Error(fmt.Sprint("a retention below ", tasks.MinTaskRetention, " is taken"))
	}
}

// Each fleet's retention applies on every node and spares unfinished work.
func TestRetentionOfFleets(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, func(cfg *node.Config) { realtime.WithAuto(cfg); cfg.Shards = 1 })
	ctx, n := t.Context(), c.Nodes[0]
	for i, r := range []api.Retention{{FleetID: "short", TasksMillis: 60_000, KeysMillis: 60_000}, {FleetID: "keyed", TasksMillis: 60_000, KeysMillis: 7200_000}, {FleetID: "gone", TasksMillis: 60_000}} {
		if _, err := c.Nodes[i].SetRetention(ctx, r); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.RemoveRetention(ctx, "gone", "alice"); err != nil {
		t.Fatal(err)
	}
	for _, r := range []api.Retention{{}, {FleetID: "x", TasksMillis: 59_999}, {FleetID: "x", KeysMillis: -1}} {
		if _, err := n.SetRetention(ctx, r); problem.From(err).Status != 422 {
			t.Errorf("%+v: %v", r, err)
		}
	}
	for _, m := range c.Nodes {
		if p, err := m.Retentions(ctx); err != nil || len(p.Retentions) != 2 || p.Retentions[0].FleetID != "keyed" || p.Retentions[0].KeysMillis != 7200_000 || p.Retentions[0].SetAt == nil {
			t.Errorf("%+v, %v", p, err)
		}
	}
	act := func(fleet, key, session string, end bool) string {
		t.Helper()
		a := realtime.Action("a1", key)
		a.FleetID, a.SessionID, a.Verify, a.Rollback = fleet, session, nil, []byte(`{"action":"undo"}`)
		v := c.Want(c.Declare(n, a), api.DecisionGo)
		if end {
			if v := c.Settle(n, "a1", api.Lease{TaskID: v.TaskID, Epoch: v.Epoch}, "complete"); v.State != "completed" {
				t.Fatalf("%+v", v)
			}
		}
		return v.TaskID
	}
	gone := []string{act("short", "k1", "", true), act("short", "k2", "over", true)}
	stay := []string{act("short", "k3", "open", true), act("short", "k4", "open", false), act("keyed", "k5", "", true), act("other", "k6", "", true)}
	core := leaderOf(c, 1)
	c.Eventually("the leader to evict by the new retentions", func() error {
		core.Tasks.Evict(1, core.NowMillis()+2*60_000, ledger.TaskID{})
		for _, id := range gone {
			if _, err := n.Task(ctx, id, 0); problem.From(err).Code != "task_not_found" {
				return fmt.Errorf("%s is not evicted: %v", id, err)
			}
		}
		return nil
	})
	for i, id := range stay {
		if _, err := n.Task(ctx, id, 0); err != nil {
			t.Errorf("%d is evicted: %v", i, err)
		}
	}
	if v := c.Declare(n, func() api.ActionRequest { a := realtime.Action("a1", "k1"); a.FleetID = "short"; return a }()); v.Decision != api.DecisionRefused || v.State != "completed" {
		t.Errorf("another request under the key of an evicted effect: %+v", v)
	}
}

// leaderOf returns the node that leads a shard.
func leaderOf(c *realtime.Cluster, shard uint32) (core *realtime.Services) {
	c.T.Helper()
	c.Eventually("a leader", func() error {
		for _, n := range c.Nodes {
			core = realtime.CoreOf(n)
			if id, _ := core.Leaders.Of(shard); id == core.ID.RaftID {
				return nil
			}
		}
		return fmt.Errorf("nobody leads shard %d", shard)
	})
	return core
}
