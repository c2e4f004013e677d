//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var lateOptions = nodetest.Options{Shards: 4, Secure: true, Latency: time.Millisecond, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"*:*"} }}

func shortEffect() api.TaskSpec {
	return api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 20, Guarantee: "exactly_once", IdempotencyKey: "pay", Verify: json.RawMessage(`{"action":"check","target":"y"}`)}
}

type memoryStore struct{ saved sync.Map }

func (m *memoryStore) Load() (list []client.SavedSettlement) {
	for _, s := range m.saved.Range {
		list = append(list, s.(client.SavedSettlement))
	}
	return list
}

func (m *memoryStore) Save(s client.SavedSettlement) error {
	m.saved.Store(api.Held{TaskID: s.TaskID, Epoch: s.Epoch}, s)
	return nil
}

func (m *memoryStore) Done(lease api.Held, _ *api.Error) { m.saved.Delete(lease) }

func TestLateResultsSurviveAnOutage(t *testing.T) {
	for _, restart := range []bool{false, true} {
		nodetest.Run(t, lateOptions, func(t *testing.T, c *nodetest.Cluster) {
			var runs atomic.Int32
			cut, store, host := make(chan struct{}), new(memoryStore), c.NewHost()
			start := func() func() error {
				cl := host.Client(client.Config{URLs: c.URLs(), Token: c.AdminToken, TLS: c.TLS})
				return c.StartWorker(cl, client.WorkConfig{Manifest: c.Manifest("edge", "x:y"), Concurrency: 8, Store: store,
					Handler: func(context.Context, *client.Task) (any, error) {
						runs.Add(1)
						<-cut
						return 7, nil
					}})
			}
			stop := start()
			ids := []string{c.Submit(shortEffect())}
			for _, spec := range []api.TaskSpec{{LeaseSeconds: 20}, {LeaseSeconds: 86400}, {LeaseSeconds: 20, AttemptTimeoutSeconds: 3600}} {
				spec.Action, spec.Target = "x", "y"
				ids = append(ids, c.Submit(spec))
			}
			c.Advance(3 * time.Second)
			for _, n := range c.Nodes {
				c.Cut(host, n.Host)
			}
			close(cut)
			if restart {
				c.MoveLeaders(1, 2, 3, 4)
			}
			c.AwaitState(ids[0], "unknown")
			c.AwaitState(ids[1], "ready")
			if restart {
				c.ExpectCode("", stop())
				start()
			}
			c.Heal()
			for i, id := range ids {
				if task := c.AwaitState(id, "completed"); string(task.Result) != "7" || task.Attempts != 1 {
					t.Errorf("restart %v: task %d has the result %s after %d attempts", restart, i, task.Result, task.Attempts)
				}
			}
			c.AwaitState(c.Submit(api.TaskSpec{Action: "x", Target: "y"}), "completed")
			c.Advance(time.Second)
			if runs.Load() != 5 || len(store.Load()) > 0 {
				t.Errorf("restart %v: %d runs of 5 tasks; still saved: %v", restart, runs.Load(), store.Load())
			}
			c.VerifyLedgers()
		})
	}
}

func TestLateCompletionRules(t *testing.T) {
	nodetest.Run(t, lateOptions, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("slow", "x:y")
		c.Register("next", "x:y", "check:y")
		expired := func(spec api.TaskSpec) api.Lease {
			spec.Action, spec.Target, spec.LeaseSeconds = "x", "y", 2
			c.Submit(spec)
			l := c.Lease("slow")
			c.Advance(5 * time.Second)
			return l
		}
		complete := func(agent string, l api.Lease, result string) api.SettleVerdict {
			return c.Settle(agent, l, api.Settlement{Verdict: "complete", Result: json.RawMessage(result)})
		}

		l := expired(api.TaskSpec{})
		newer := c.Lease("next")
		if v := complete("slow", l, `1`); v.Error == nil || v.Error.Code != "stale_lease" {
			t.Errorf("after a newer lease: %+v", v)
		}
		complete("next", newer, `1`)

		l = expired(api.TaskSpec{})
		c.MoveLeaders(c.ShardOf(l.TaskID))
		if v := complete("slow", l, `1`); v.Error == nil || v.Error.Code != "stale_lease" {
			t.Fatalf("after a leader change, which may hide a newer lease: %+v", v)
		}
		complete("next", c.Lease("next"), `1`)

		l = expired(shortEffect())
		complete("next", c.Lease("next"), `false`)
		c.AwaitState(l.TaskID, "ready")
		if v := complete("slow", l, `1`); v.State != "completed" {
			t.Errorf("an effect that its verifier missed: %+v", v)
		}

		gated := api.TaskSpec{Gate: json.RawMessage(`{"schema":{"type":"number"}}`)}
		if v := complete("slow", expired(gated), `1`); v.State != "completed" {
			t.Errorf("a result that passes its gate: %+v", v)
		}
		if v := complete("slow", expired(gated), `"text"`); v.State == "completed" || v.Reason == "" {
			t.Errorf("a result that fails its gate: %+v", v)
		}
		if again := c.Lease("next"); again.Attempt != 2 {
			t.Errorf("the retry is attempt %d", again.Attempt)
		}

		c.Register("ousted", "other:work")
		c.Submit(api.TaskSpec{Action: "other", Target: "work"})
		l = c.Lease("ousted")
		c.ExpectCode("", c.Admin.Deregister(t.Context(), "ousted"))
		c.AwaitState(l.TaskID, "ready")
		if v := complete("ousted", l, `1`); v.Error == nil {
			t.Errorf("a deregistered agent: %+v", v)
		}
	})
}

func TestDeposedLeaderRejectsNoLaterLease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		leader := c.Leader(1)
		id, _ := ledger.ParseTaskID(c.Submit(api.TaskSpec{Action: "x", Target: "y"}))
		complete := func() error {
			return leader.Router().DoLocal(t.Context(), 1, []ledger.Command{&ledger.Complete{ID: id, Agent: "a", Epoch: 1 << 30}})[0].Err
		}
		c.ExpectCode("stale_lease", complete())
		c.Partition(leader)
		if err := complete(); err == nil || nodetest.Code(err) == "stale_lease" {
			t.Errorf("a leader without a quorum responds with %v", err)
		}
	})
}

// The leader assigns a task to an idle agent of a node that has just stopped receiving.
func TestDelayedAssignmentReachesNoLaterCall(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		leader := c.Leader(1)
		cut := c.Running(leader, c.Leader(0))[0]
		cut.MustRegister("a", "x:y")
		leader.MustRegister("b", "x:y")
		c.Go(func(ctx context.Context) { _, _ = cut.Lease(ctx, api.LeaseRequest{AgentID: "a", WaitSeconds: 1}) })
		c.Advance(900 * time.Millisecond)
		c.CutOneWay(leader.Host, cut.Host)
		leader.MustSubmit(api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 0.5, RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.01}})
		c.Advance(300 * time.Millisecond)
		current := leader.MustLease("b")
		if current.Attempt != 2 {
			t.Fatalf("the task was not assigned to the idle agent: %+v", current)
		}
		time.AfterFunc(50*time.Millisecond, c.Heal)
		got, err := cut.Lease(t.Context(), api.LeaseRequest{AgentID: "a", WaitSeconds: 0.4})
		if err != nil || len(got.Tasks) > 0 {
			t.Errorf("while epoch %d is valid, a new call returns %+v, %v", current.Epoch, got.Tasks, err)
		}
	})
}
