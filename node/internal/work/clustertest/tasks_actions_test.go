//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func autoApproveDeploys(cfg *node.Config) { cfg.AutoApprove = []string{"deploy:*"} }

func deployAction(agent, key string) api.ActionRequest {
	return api.ActionRequest{AgentID: agent, TaskSpec: api.TaskSpec{Action: "deploy", Target: "web", Guarantee: "atp-3", IdempotencyKey: key,
		Verify: json.RawMessage(`{"action":"check"}`), LeaseSeconds: 300}}
}

// declareAll declares actions and retries while any outcome is unknown.
func declareAll(ctx context.Context, n *nodetest.Node, list []api.ActionRequest) (vs []api.ActionVerdict, err error) {
	_ = nodetest.RetryUnknown(func() error {
		vs, err = n.Declare(ctx, list, "test")
		for _, v := range vs {
			if v.Error != nil && v.Error.Code == "outcome_unknown" {
				return v.Error
			}
		}
		return err
	})
	return vs, err
}

// The lease of an exactly_once task is logged before the agent receives it, so it survives a leader
// change.
func TestPooledExactlyOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: autoApproveDeploys}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("a1", "deploy:web")
		spec := deployAction("", "k1").TaskSpec
		id := c.Nodes[0].MustSubmit(spec)
		l := c.Nodes[1].MustLease("a1")
		if l.TaskID != id {
			t.Fatalf("leased %+v", l)
		}
		if x := c.AwaitState(id, "running"); x.Epoch != l.Epoch || x.AgentID != "a1" {
			t.Fatalf("%+v", x)
		}
		c.MoveLeaders(1, 2)
		if _, err := c.Nodes[2].Renew(t.Context(), id, api.Claim{AgentID: "a1", Epoch: l.Epoch}); err != nil {
			t.Fatal(err)
		}
		if v := c.Nodes[2].MustSettle("a1", l, "complete"); v.Error != nil {
			t.Fatalf("%+v", v)
		}
	})
}

// Of 10,000 agents that declare one key concurrently on three nodes, exactly one may proceed.
func TestOneKeyTenThousandTimes(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: autoApproveDeploys}, func(t *testing.T, c *nodetest.Cluster) {
		const count, batch = 10_000, 50
		var effects, done atomic.Int64
		var wg sync.WaitGroup
		for b := range count / batch {
			wg.Go(func() {
				list := make([]api.ActionRequest, batch)
				for i := range list {
					list[i] = deployAction(fmt.Sprintf("a%d-%d", b, i), "the one key")
				}
				ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
				defer cancel()
				n := c.Nodes[b%3]
				vs, err := declareAll(ctx, n, list)
				if err != nil {
					t.Error(err)
					return
				}
				for i, v := range vs {
					switch v.Decision {
					case api.DecisionGo:
						effects.Add(1)
						if s := n.MustSettle(list[i].AgentID, api.Lease{TaskID: v.TaskID, Epoch: v.Epoch}, "complete"); s.Error != nil {
							t.Error(s.Error)
						}
					case api.DecisionDone:
						done.Add(1)
					case api.DecisionInProgress:
					default: // a full queue rejects requests without effect
						if v.Error == nil || v.Error.Code != "overloaded" {
							t.Errorf("%+v", v)
						}
					}
				}
			})
		}
		wg.Wait()
		if effects.Load() != 1 {
			t.Errorf("%d effects, want 1 (%d decisions were done)", effects.Load(), done.Load())
		}
		c.Nodes[0].ExpectDecision(deployAction("late", "the one key"), api.DecisionDone)
	})
}

// An action is performed once. Declaring it again returns the stored result.
func TestClientAction(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		cl := c.ClientOf(c.Nodes[0])
		c.Nodes[0].MustRegister("payer", "pay:invoice")
		intent := api.ActionRequest{AgentID: "payer", TaskSpec: api.TaskSpec{Action: "pay", Target: "invoice", IdempotencyKey: "17", LeaseSeconds: 300}}
		calls := 0
		for range 2 {
			got, err := cl.Action(t.Context(), intent, func(_ context.Context, v api.ActionVerdict) (any, error) {
				if calls++; v.Epoch == 0 {
					t.Error("no epoch")
				}
				return "paid", nil
			})
			if err != nil || string(got) != `"paid"` {
				t.Fatalf("%s, %v", got, err)
			}
		}
		if calls != 1 {
			t.Errorf("%d calls", calls)
		}
		intent.Target = "other"
		var e *api.Error
		if _, err := cl.Action(t.Context(), intent, nil); !errors.As(err, &e) || e.Code != "idempotency_key_reused" {
			t.Errorf("another request under the same key: %v", err)
		}
	})
}
