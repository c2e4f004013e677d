//go:build integration

package clustertest_test

import (
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/spec"
)

func chatTask(key string, waitSeconds float64) api.TaskSpec {
	return api.TaskSpec{Action: "chat", Target: "reply", Affinity: key, AffinityWaitSeconds: waitSeconds}
}

// submitOn submits tasks as they are. A client would add idempotency keys.
func submitOn(t *testing.T, n *nodetest.Node, specs ...api.TaskSpec) []api.SubmitVerdict {
	t.Helper()
	v, err := n.Submit(t.Context(), specs, "test")
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestAffinityLimits(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		longest, hour := strings.Repeat("k", spec.MaxAffinityBytes), spec.MaxAffinityWait.Seconds()
		child := chatTask("", 2)
		child.ParentTaskID = c.Submit(chatTask("", 0))
		for _, s := range []api.TaskSpec{chatTask(longest, hour), chatTask("k", 0), chatTask("k", 1.001), child} {
			if got := c.Task(c.Submit(s)); got.Affinity != s.Affinity || got.AffinityWaitSeconds != s.AffinityWaitSeconds {
				t.Errorf("stored %q and %g, want %q and %g", got.Affinity, got.AffinityWaitSeconds, s.Affinity, s.AffinityWaitSeconds)
			}
		}
		for _, s := range []api.TaskSpec{chatTask(longest+"k", 0), chatTask("k", hour+0.001), chatTask("k", -1), chatTask("k", math.NaN()),
			chatTask("k", math.Inf(1)), chatTask("", 1), chatTask("a\x00b", 0), chatTask("\xff", 0)} {
			// A valid task comes first, because it is the template for the rest of a batch.
			v := submitOn(t, c.Nodes[0], chatTask("k", 0), s)
			if e := v[1].Error; v[0].Error != nil || e == nil || e.Code != "invalid_task" || !strings.Contains(e.Detail, "affinity") || v[1].TaskID != "" {
				t.Errorf("key %q with wait %g: %+v", s.Affinity, s.AffinityWaitSeconds, v)
			}
		}
	})
}

func TestAffinityChoosesTheShard(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		shardOf := func(n int, s api.TaskSpec) uint32 { return c.ShardOf(submitOn(t, c.Nodes[n%3], s)[0].TaskID) }
		used := map[uint32]bool{}
		for i := range 8 {
			key := fmt.Sprint("chat-", i)
			parent := submitOn(t, c.Nodes[0], chatTask(key, 0))[0].TaskID
			want := c.ShardOf(parent)
			used[want] = true
			child := chatTask("", 0)
			child.ParentTaskID = parent
			if again, got := shardOf(i, chatTask(key, 1)), shardOf(i, child); again != want || got != want {
				t.Errorf("%s: shard %d, then %d, and %d for a child", key, want, again, got)
			}
		}
		if len(used) < 2 {
			t.Errorf("all keys use shards %v", used)
		}
	})
}

func TestAffinityIsPartOfAnIdempotentRequest(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		submit := func(key string, wait float64) api.SubmitVerdict {
			s := chatTask(key, wait)
			s.IdempotencyKey = "once"
			return submitOn(t, c.Nodes[0], s)[0]
		}
		first := submit("a", 1)
		if v := submit("a", 1); !v.Replayed || v.TaskID != first.TaskID {
			t.Errorf("the same request returned %+v", v)
		}
		for i, v := range []api.SubmitVerdict{submit("b", 1), submit("c", 1), submit("", 0), submit("a", 2)} {
			if e := v.Error; e == nil || e.Code != "idempotency_key_reused" || !strings.Contains(e.Detail, "affinity") {
				t.Errorf("request %d returned %+v", i, v)
			}
		}
	})
}

func TestLeasesCarryTheAffinityKey(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("a", "chat:reply")
		for _, guarantee := range []string{"at_least_once", "best_effort"} {
			s := chatTask("chat-"+guarantee, 3)
			s.Guarantee = guarantee
			id := c.Submit(s)
			first := c.Lease("a")
			c.Settle("a", first, api.Settlement{Verdict: api.VerdictFail, NoRetry: true})
			c.AwaitState(id, "failed")
			c.RestartAll()
			if task, err := c.Admin.Retry(t.Context(), id); err != nil || task.Affinity != s.Affinity || task.AffinityWaitSeconds != 3 {
				t.Fatalf("the retry returned %+v, %v", task.TaskSpec, err)
			}
			second := c.Lease("a")
			if first.Affinity != s.Affinity || second.Affinity != s.Affinity {
				t.Errorf("%s: the leases have keys %q and %q", guarantee, first.Affinity, second.Affinity)
			}
			c.Settle("a", second, api.Settlement{Verdict: api.VerdictComplete})
		}
	})
}

func TestAffinityWaitsForTheUpgrade(t *testing.T) {
	var format atomic.Uint32
	format.Store(ledger.Format2)
	nodetest.Run(t, nodetest.Options{MaxFormat: func(string) uint8 { return uint8(format.Load()) }}, func(t *testing.T, c *nodetest.Cluster) {
		child := chatTask("", 0)
		child.ParentTaskID = c.Submit(chatTask("", 0))
		specs := []api.TaskSpec{child}
		for range 20 {
			specs = append(specs, chatTask("k", 0))
		}
		specs[1].ParentTaskID, specs[1].Affinity, specs[1].AffinityWaitSeconds = child.ParentTaskID, "", 1
		began := time.Now()
		for i, v := range submitOn(t, c.Nodes[1], specs...) {
			if (v.Error == nil) != (i == 0) || i > 0 && v.Error.Code != "upgrade_not_finished" {
				t.Errorf("task %d: %+v", i, v)
			}
		}
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the batch waited %s", took)
		}
		action := api.ActionRequest{AgentID: "a", TaskSpec: chatTask("k", 0)}
		if v, err := c.Nodes[1].Declare(t.Context(), []api.ActionRequest{action}, "test"); err != nil || v[0].Error == nil || v[0].Error.Code != "upgrade_not_finished" {
			t.Errorf("the action returned %+v, %v", v, err)
		}
		format.Store(ledger.Format3)
		c.Eventually("affinity to be accepted", func() error {
			if e := submitOn(t, c.Nodes[1], chatTask("k", 0))[0].Error; e != nil {
				return e
			}
			return nil
		})
	})
}
