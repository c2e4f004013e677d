//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/testhook"
)

const name = "export:data"

func limited(key string) api.TaskSpec {
	return api.TaskSpec{Action: "export", Target: "data", Limit: &api.TaskLimit{Name: name, Key: key}}
}

func put(c *nodetest.Cluster, l api.Limit) {
	c.T().Helper()
	l.Name = name
	c.ExpectCode("", nodetest.Err(c.Admin.PutLimit(c.T().Context(), l)))
}

func awaitUsage(c *nodetest.Cluster, want api.LimitUsage) {
	c.T().Helper()
	c.Eventually(fmt.Sprintf("the usage %+v", want), func() error {
		l, err := c.Admin.Limit(c.T().Context(), "", name)
		if err == nil && *l.Usage != want {
			err = fmt.Errorf("it is %+v", *l.Usage)
		}
		return err
	})
}

func awaitWhy(c *nodetest.Cluster, id, want string) {
	c.T().Helper()
	c.Eventually("the explanation "+want, func() error {
		w, err := c.Admin.Why(c.T().Context(), id)
		if err == nil && !strings.Contains(w.Summary, want) {
			err = fmt.Errorf("it is %q", w.Summary)
		}
		return err
	})
}

// startWorkers starts two workers with more slots than any test's limit.
func startWorkers(c *nodetest.Cluster, work time.Duration) {
	for _, agent := range []string{"w1", "w2"} {
		c.StartWorker(c.Client(client.Config{}), client.WorkConfig{Manifest: nodetest.Manifest(agent, 8, name), Handler: func(ctx context.Context, _ *client.Task) (any, error) {
			select {
			case <-time.After(work):
			case <-ctx.Done():
			}
			return nil, ctx.Err()
		}})
	}
}

// attempt is a lease, as the audit log records it.
type attempt struct{ from, to time.Time }

// awaitAttempts waits for tasks to complete, and returns their attempts in order, by key and for all keys ("").
func awaitAttempts(c *nodetest.Cluster, ids []string) map[string][]attempt {
	keys, began, attempts := map[string]string{}, map[string]time.Time{}, map[string][]attempt{}
	for _, id := range ids {
		keys[id] = c.AwaitState(id, "completed").Limit.Key
	}
	c.VerifyLedgers() // an export reads one node's replicas, which must have caught up
	c.ExpectCode("", c.Admin.Export(c.T().Context(), api.AuditFilter{Shard: -1}, func(r api.Record) error {
		switch {
		case r.From != "running" && r.To == "running":
			began[r.TaskID] = r.Time
		case r.From == "running" && r.To != "running":
			for _, key := range []string{"", keys[r.TaskID]} {
				attempts[key] = append(attempts[key], attempt{began[r.TaskID], r.Time})
			}
		}
		return nil
	}))
	for _, list := range attempts {
		slices.SortFunc(list, func(a, b attempt) int { return a.from.Compare(b.from) })
	}
	return attempts
}

// clockSlack allows for the difference between two nodes' estimates of ledger time.
const clockSlack = 50 * time.Millisecond

// mostAtOnce returns the largest number of attempts that overlap for longer than clockSlack.
func mostAtOnce(list []attempt) (most int) {
	for i, a := range list {
		count := 1
		for _, earlier := range list[:i] {
			if min(earlier.to.Sub(a.from), a.to.Sub(a.from)) > clockSlack {
				count++
			}
		}
		most = max(most, count)
	}
	return most
}

func TestLimitHoldsThroughNodeKills(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 3, LogRetain: 20}, func(t *testing.T, c *nodetest.Cluster) {
		put(c, api.Limit{Running: 4, RunningEach: 2, StartsEach: 3, PerSeconds: 2})
		var ids []string
		for i := range 45 {
			spec := limited(fmt.Sprint("customer", i%3))
			spec.IdempotencyKey, spec.LeaseSeconds = fmt.Sprint(i), 5 // the keys spread the tasks over the shards
			ids = append(ids, c.Submit(spec))
		}
		c.Advance(10 * time.Second) // the workers are late, and must not find a burst
		startWorkers(c, 700*time.Millisecond)
		for shard := range uint32(4) {
			c.Advance(time.Second)
			n := c.Leader(shard)
			n.Kill()
			c.Leader(shard)
			n.Restart()
		}
		attempts := awaitAttempts(c, ids)
		if most := mostAtOnce(attempts[""]); most != 4 {
			t.Errorf("up to %d tasks ran at once, want 4", most)
		}
		delete(attempts, "")
		for key, list := range attempts {
			if most := mostAtOnce(list); most > 2 {
				t.Errorf("key %s: %d tasks ran at once", key, most)
			}
			for i := 3; i < len(list); i++ {
				if gap := list[i].from.Sub(list[i-3].from); gap < 2*time.Second-clockSlack {
					t.Errorf("key %s: 4 starts within %v", key, gap)
				}
			}
		}
		awaitUsage(c, api.LimitUsage{})
	})
}

func TestMissingChangedAndDeletedLimit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		first := c.Submit(limited("acme"))
		awaitWhy(c, first, "export:data, which does not exist")
		c.Eventually("a missing limit in the list and the health report", func() error {
			list, err := c.Admin.Limits(ctx, api.LimitFilter{})
			report, _ := c.Admin.Doctor(ctx)
			if len(list.Limits) != 1 || !list.Limits[0].Missing || !strings.Contains(fmt.Sprint(report), "limit export:data does not exist") {
				return fmt.Errorf("%+v, %v", list, err)
			}
			return nil
		})
		put(c, api.Limit{RunningEach: 1})
		c.Register("w", name)
		lease := c.Lease("w")
		second := c.Submit(limited("acme"))
		awaitWhy(c, second, `key "acme" has 1 of 1 slots in use`)
		awaitUsage(c, api.LimitUsage{Running: 1, Waiting: 1, Keys: 1})
		if task := c.Task(second); task.State != "submitted" || !task.WaitsForLimit || *task.Limit != *limited("acme").Limit {
			t.Errorf("the waiting task: %+v", task)
		}
		home := c.Leader(c.Nodes[0].Router().LimitShard(ledger.LimitName{Fleet: "default", Name: name}))
		if want := `quorate_l5_limit_waiting{fleet="default",limit="export:data"} 1`; !strings.Contains(home.Scrape(), want) {
			t.Errorf("the metrics lack %s", want)
		}
		put(c, api.Limit{RunningEach: 2})
		c.AwaitState(second, "ready")
		c.ExpectCode("", c.Admin.RemoveLimit(ctx, "", name))
		awaitWhy(c, second, "does not exist")
		c.Settle("w", lease, api.Settlement{Verdict: api.VerdictComplete})
		put(c, api.Limit{Starts: 1, PerSeconds: 3600})
		c.Settle("w", c.Lease("w"), api.Settlement{Verdict: api.VerdictFail})
		awaitWhy(c, second, "1 of 1 starts per 1h0m0s are used")
	})
}

// A parent and its children share one slot, so the parent must give it up while it waits for them.
func TestChildrenShareTheSlotOfASuspendedParent(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 3}, func(t *testing.T, c *nodetest.Cluster) {
		put(c, api.Limit{Running: 1, Starts: 3, PerSeconds: 3600})
		parent := c.Submit(limited("acme"))
		c.Register("w", name)
		held, keyed := c.Lease("w"), limited("acme")
		keyed.IdempotencyKey = "second"
		c.ExpectCode("", nodetest.Err(c.Admin.SaveSteps(t.Context(), parent, api.StepsRequest{AgentID: "w", Epoch: held.Epoch,
			Steps: []api.StepRequest{{Name: "a", Task: new(limited("acme"))}, {Name: "b", Task: &keyed}}})))
		awaitUsage(c, api.LimitUsage{Running: 1, Waiting: 2, RecentStarts: 1, Keys: 1})
		c.ExpectCode("", nodetest.Err(c.Admin.Suspend(t.Context(), parent, api.SuspendRequest{AgentID: "w", Epoch: held.Epoch, Names: []string{"a", "b"}, Need: 2})))
		for i := range 3 {
			l := c.Lease("w")
			if (l.TaskID == parent) != (i == 2) {
				t.Fatalf("lease %d is for %s; the parent is %s", i, l.TaskID, parent)
			}
			c.Settle("w", l, api.Settlement{Verdict: api.VerdictComplete})
		}
		awaitUsage(c, api.LimitUsage{RecentStarts: 3, Keys: 1})
	})
}

func TestScheduledTaskHasItsLimit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		put(c, api.Limit{Running: 1})
		if status, response := c.Nodes[0].Fetch("PUT", "/v1/schedules/s", "", `{"cron":"* * * * *","task":{"action":"a","target":"b","limit":{"name":"export:data"}}}`); status != 200 {
			t.Fatal(response)
		}
		c.Advance(time.Minute)
		awaitUsage(c, api.LimitUsage{Running: 1, Keys: 1})
	})
}

func TestLimitHoldsThroughARestore(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		put(c, api.Limit{Running: 2, Starts: 100, PerSeconds: 40})
		var ids []string
		for range 6 {
			ids = append(ids, c.Submit(limited("acme")))
		}
		c.Register("old", name)
		c.Lease("old")
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		awaitWhy(c, ids[5], "the cluster was restored and its latest starts are unknown")
		startWorkers(c, time.Second)
		if most := mostAtOnce(awaitAttempts(c, ids)[""]); most != 2 {
			t.Errorf("up to %d tasks ran at once, want 2", most)
		}
	})
}

func TestHomeShardCompletesAnInterruptedWrite(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Submit(limited("acme"))
		stored := resource.NewKind[api.Limit](testhook.Resources(c.Nodes[0].Node).(*resource.Store), "limit")
		c.ExpectCode("", nodetest.Err(stored.Put(t.Context(), resource.Write[api.Limit]{Fleet: "default", Name: name, Value: api.Limit{Running: 1}})))
		c.AwaitState(id, "ready")
		c.ExpectCode("", stored.Delete(t.Context(), "default", name, resource.Any))
		c.AwaitState(id, "submitted")
	})
}

func TestRolesAndFleets(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		app, admin, other := c.ClientIn("web", "app", api.RoleSubmitter), c.ClientIn("web", "ann", api.RoleAdmin), c.ClientIn("pay", "bob", api.RoleAdmin)
		set := func(cl *client.Client, running int) error {
			return nodetest.Err(cl.PutLimit(ctx, api.Limit{Name: name, Running: running}))
		}
		c.ExpectCode("role_missing", set(c.ClientIn("web", "eve", api.RoleViewer), 1))
		c.ExpectCode("", set(app, 1))
		c.ExpectCode("", set(app, 2))
		c.ExpectCode("", set(admin, 2))
		c.ExpectCode("", set(app, 2))
		c.ExpectCode("limit_set_by_admin", set(app, 3))
		c.ExpectCode("limit_set_by_admin", app.RemoveLimit(ctx, "", name))
		if l, err := app.Limit(ctx, "", name); err != nil || l.Running != 2 || l.FleetID != "web" || l.UpdatedBy != "ann" {
			t.Errorf("%+v, %v", l, err)
		}
		v, err := other.Submit(ctx, limited("acme"))
		c.ExpectCode("", err)
		awaitWhy(c, v.TaskID, "does not exist in fleet pay")
		c.ExpectCode("resource_not_found", nodetest.Err(other.Limit(ctx, "", name)))
		if list, err := app.Limits(ctx, api.LimitFilter{}); err != nil || len(list.Limits) != 1 || list.Limits[0].Usage.Waiting != 0 {
			t.Errorf("%+v, %v", list, err)
		}
		c.ExpectCode("", admin.RemoveLimit(ctx, "", name))
		c.ExpectCode("", set(app, 3))
	})
}

func TestInvalidLimitsAndTasks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, long := t.Context(), strings.Repeat("x", ledger.MaxLimitNameBytes+1)
		for _, l := range []api.Limit{{Name: "n"}, {Name: "n", Running: -1}, {Name: "n", RunningEach: ledger.MaxLimitCount + 1}, {Name: "n", Starts: 1},
			{Name: "n", Running: 1, PerSeconds: 1}, {Name: "n", StartsEach: 1, PerSeconds: 0.009}, {Name: "n", Starts: 1, PerSeconds: 31*24*3600 + 1},
			{Name: long, Running: 1}, {Name: "a\nb", Running: 1}, {Name: "n", FleetID: "*", Running: 1}} {
			c.ExpectCode("invalid_limit", nodetest.Err(c.Admin.PutLimit(ctx, l)))
		}
		for _, l := range []api.TaskLimit{{Key: "k"}, {Name: long}, {Name: "n", Key: long + long}} {
			c.ExpectCode("invalid_task", nodetest.Err(c.Admin.Submit(ctx, api.TaskSpec{Action: "a", Target: "b", Limit: &l})))
		}
		if v, err := c.Admin.Declare(ctx, api.ActionRequest{AgentID: "w", TaskSpec: limited("k")}); !strings.Contains(fmt.Sprint(v.Error, err), "cannot have a limit") {
			t.Errorf("a declared action: %+v, %v", v, err)
		}
		if list, err := c.Admin.Limits(ctx, api.LimitFilter{}); err != nil || len(list.Limits) > 0 {
			t.Errorf("%+v, %v", list, err)
		}
		spec := limited("k")
		spec.IdempotencyKey = "once"
		if first := c.Submit(spec); c.Submit(spec) != first {
			t.Error("the same request created two tasks")
		}
		spec.Limit.Key = "other"
		c.ExpectCode("idempotency_key_reused", nodetest.Err(c.Admin.Submit(ctx, spec)))
		plain := api.TaskSpec{Action: "export", Target: "data"}
		verdicts, err := c.Admin.SubmitBatch(ctx, []api.TaskSpec{plain, plain, limited("k"), plain})
		if err != nil || slices.IndexFunc(verdicts, func(v api.SubmitVerdict) bool { return v.State == "submitted" }) != 2 {
			t.Errorf("a batch of similar tasks: %+v, %v", verdicts, err)
		}
	})
}

func TestLimitsWaitForTheUpgrade(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.Format2 }}, func(t *testing.T, c *nodetest.Cluster) {
		for path, body := range map[string]string{"PUT /v1/limits/n": `{"running":1}`, "POST /v1/tasks": `{"action":"a","target":"b","limit":{"name":"n"}}`} {
			method, path, _ := strings.Cut(path, " ")
			if _, response := c.Nodes[0].Fetch(method, path, "", body); !strings.Contains(response, "upgrade_not_finished") {
				t.Errorf("%s %s: %s", method, path, response)
			}
		}
	})
}
