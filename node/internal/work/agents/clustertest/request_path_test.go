//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A follower leases with the binary RPC, or with the JSON one during an upgrade. Small requests are
// served inline; large ones and leases that must be committed are not.
func TestFollowerLeasesInEveryFormat(t *testing.T) {
	for _, format := range []uint8{ledger.Format2, ledger.FormatNow} {
		t.Run(fmt.Sprint(format), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{MaxFormat: func(string) uint8 { return format }, Config: func(c *node.Config) { c.AutoApprove = []string{"x:y"} }}, func(t *testing.T, c *nodetest.Cluster) {
				n := c.Follower(1)
				n.MustRegister("a", "x:y")
				for _, guarantee := range []string{"at_least_once", "exactly_once"} {
					for _, most := range []int{1, 100} {
						spec := api.TaskSpec{Action: "x", Target: "y", Guarantee: guarantee, IdempotencyKey: fmt.Sprint(guarantee, most)}
						if api.ExactlyOnce(guarantee) {
							spec.Verify = json.RawMessage(`{"action":"check","target":"y"}`)
						}
						id := n.MustSubmit(spec)
						c.AwaitState(id, "ready")
						c.Advance(200 * time.Millisecond) // the leader announces its queue
						got, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", Max: most})
						if err != nil || len(got.Tasks) != 1 || got.Tasks[0].TaskID != id {
							t.Fatalf("%s, max %d: %+v, %v", guarantee, most, got, err)
						}
						if v := n.MustSettle("a", got.Tasks[0], "complete"); v.State != "completed" {
							t.Fatalf("%s, max %d: %+v", guarantee, most, v)
						}
					}
				}
			})
		})
	}
}

// Agents on a follower share RPCs for their starts. A stale claim among them revokes only its own lease.
func TestBatchedStartsAreRecordedBeforeClaimReturns(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: 5 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		const agents, stale = 8, 3
		n, leader := c.Follower(1), c.Leader(1)
		start := make(chan struct{})
		var wait sync.WaitGroup
		for i := range agents {
			agent, target := fmt.Sprint("a", i), fmt.Sprint("t", i)
			n.MustRegister(agent, "x:"+target)
			w, err := n.OpenWork(t.Context(), api.WorkHello{AgentID: agent})
			if err != nil {
				t.Fatal(err)
			}
			defer w.Close()
			id := n.MustSubmit(api.TaskSpec{Action: "x", Target: target})
			got, err := w.Take(t.Context(), 1)
			if err != nil || len(got) != 1 {
				t.Fatalf("%+v, %v", got, err)
			}
			claim, want, revoked := api.HeldClaim{Held: api.Held{TaskID: id, Epoch: got[0].Epoch}, Start: true}, "running", 0
			if i == stale {
				claim.Epoch, want, revoked = claim.Epoch-1, "assigned", 1
			}
			wait.Go(func() {
				<-start
				lost, err := w.Claim(t.Context(), []api.HeldClaim{claim})
				if task, _ := leader.Task(t.Context(), id, 0); err != nil || len(lost) != revoked || task.State != want {
					t.Errorf("%s: revoked %+v, error %v, state %s", agent, lost, err, task.State)
				}
			})
		}
		close(start)
		wait.Wait()
	})
}

func TestSettlementReturnsTheNextLease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Follower(1)
		agent, _ := n.ClientAs(api.NewToken{Name: "agent", Roles: []string{"agent"}})
		if _, err := agent.Register(t.Context(), nodetest.Manifest("a", 1, "x:y")); err != nil {
			t.Fatal(err)
		}
		input := json.RawMessage(`"` + strings.Repeat("x", 5000) + `"`)
		spec := api.TaskSpec{Action: "x", Target: "y", Input: input}
		c.Submit(spec)
		held := c.Lease("a")
		settle := func(epoch uint64, verdict string, next api.NextRequest) (api.SettleVerdict, error) {
			return agent.SettleAndLease(t.Context(), "a", api.Settlement{TaskID: held.TaskID, Epoch: epoch, Verdict: verdict, NoRetry: verdict == "fail"}, next)
		}

		waiting := c.Submit(spec)
		c.ExpectCode("bad_max", nodetest.Err(settle(held.Epoch, "complete", api.NextRequest{Max: -1})))
		c.ExpectCode("stale_lease", nodetest.Err(settle(held.Epoch-1, "complete", api.NextRequest{WaitSeconds: 1})))
		if first, second := c.Task(held.TaskID), c.Task(waiting); first.State != "assigned" || second.State != "ready" {
			t.Fatalf("rejected requests changed the states to %s and %s", first.State, second.State)
		}

		v, err := settle(held.Epoch, "complete", api.NextRequest{Max: 5, WaitSeconds: 1})
		if err != nil || v.State != "completed" || len(v.Next.Tasks) != 1 || v.Next.Tasks[0].TaskID != waiting || string(v.Next.Tasks[0].Input) != string(input) {
			t.Fatalf("complete: %+v, %v", v, err)
		}

		held = v.Next.Tasks[0]
		c.Go(func(context.Context) { // the settlement commits while its response waits for work
			c.AwaitState(waiting, "failed")
			c.Submit(spec)
		})
		if v, err = settle(held.Epoch, "fail", api.NextRequest{WaitSeconds: 30}); err != nil || v.State != "failed" || len(v.Next.Tasks) != 1 {
			t.Fatalf("fail: %+v, %v", v, err)
		}

		held = v.Next.Tasks[0]
		if v, err = settle(held.Epoch, "complete", api.NextRequest{}); err != nil || v.Next.Tasks == nil || len(v.Next.Tasks) != 0 || v.Next.Error != nil {
			t.Fatalf("without work: %+v, %v", v, err)
		}
	})
}

// A fleet's token may settle a task of its fleet, but may not lease for a shared agent.
func TestNextLeaseIsAuthorizedLikeALease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		red := c.ClientIn("red", "red-agent", "agent")
		m := nodetest.Manifest("shared", 0, "x:y")
		m.FleetID = "red"
		if _, err := c.Admin.Register(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		c.Submit(api.TaskSpec{Action: "x", Target: "y", FleetID: "red"})
		held := c.Lease("shared")
		other := c.Submit(api.TaskSpec{Action: "x", Target: "y", FleetID: "blue"})
		_, denied := red.Lease(t.Context(), api.LeaseRequest{AgentID: "shared"})
		v, err := red.SettleAndLease(t.Context(), "shared", api.Settlement{TaskID: held.TaskID, Epoch: held.Epoch, Verdict: "complete"}, api.NextRequest{})
		if err != nil || v.State != "completed" || len(v.Next.Tasks) != 0 || v.Next.Error == nil || v.Next.Error.Code != nodetest.Code(denied) {
			t.Fatalf("%+v, %v; a lease request fails with %v", v, err, denied)
		}
		if state := c.Task(other).State; state != "ready" {
			t.Errorf("the other fleet's task is %s", state)
		}
	})
}
