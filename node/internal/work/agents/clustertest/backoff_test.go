//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// workAt runs a streaming worker at one node.
func workAt(c *nodetest.Cluster, node int, m api.Manifest, handle func(*client.Task) error) {
	cl := c.Client(client.Config{URLs: []string{c.Nodes[node].URL}, OnlyURLs: true})
	c.Go(func(ctx context.Context) {
		_ = cl.Work(ctx, m, func(_ context.Context, task *client.Task) (any, error) {
			c.Advance(5 * time.Millisecond)
			return nil, handle(task)
		})
	})
}

func completesPromptly(t *testing.T, c *nodetest.Cluster, s api.TaskSpec) {
	t.Helper()
	start := time.Now()
	if c.AwaitState(c.Submit(s), "completed"); time.Since(start) > 2*time.Second {
		t.Fatalf("the good task took %v", time.Since(start))
	}
}

func TestBadTasksDoNotStallTheQueue(t *testing.T) {
	for _, workers := range []int{1, 3} {
		t.Run(fmt.Sprint(workers), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
				c.Register("never-polls", "do:it")
				for i := range workers {
					workAt(c, i, c.Manifest(fmt.Sprint("w", i), "do:it"), func(task *client.Task) error {
						if len(task.Input) > 0 {
							return errors.New("division by zero")
						}
						return nil
					})
				}
				for range 3 {
					for range 20 {
						c.Submit(api.TaskSpec{Action: "do", Target: "it", Input: []byte("0")})
					}
					completesPromptly(t, c, api.TaskSpec{Action: "do", Target: "it"})
				}
			})
		})
	}
}

func TestBrokenAgentBacksOffOnlyWhereItHasASubstitute(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		var last string
		for range 40 {
			last = c.Submit(api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 600})
		}
		c.Register("slow", "do:it")
		c.Lease("slow")
		var failures atomic.Int64
		workAt(c, 2, c.Manifest("broken", "do:it", "only:mine"), func(task *client.Task) error {
			if task.Action == "only" {
				return nil
			}
			failures.Add(1)
			return errors.New("command not found")
		})
		c.Advance(7 * time.Second)
		if n := failures.Load(); n < api.RestAfter || n > api.RestAfter+3 {
			t.Fatalf("%d failed attempts", n)
		}
		why, err := c.Admin.Why(t.Context(), last)
		if err != nil || !strings.Contains(why.Summary, "broken backs off from do:it until 2") || !strings.Contains(why.Summary, "command not found") {
			t.Errorf("why: %+v, %v", why, err)
		}
		if a, err := c.Admin.Agent(t.Context(), "broken"); err != nil || a.State != api.AgentDraining || !strings.Contains(a.StateReason, "backs off") {
			t.Errorf("agent is %s (%s), %v", a.State, a.StateReason, err)
		}
		completesPromptly(t, c, api.TaskSpec{Action: "only", Target: "mine"})
		c.Advance(time.Second) // it backs off again
		before := failures.Load()
		if err := c.Admin.Deregister(t.Context(), "slow"); err != nil {
			t.Fatal(err)
		}
		if c.Advance(time.Second); failures.Load() < before+10 {
			t.Error("it still backs off without a substitute")
		}
	})
}

func TestReleaseIsNoFailure(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", "do:it")
		c.Submit(api.TaskSpec{Action: "do", Target: "it"})
		for _, s := range []api.Settlement{{Verdict: api.VerdictRelease}, {Verdict: api.VerdictRelease, RetryAfterSeconds: 1}, {Verdict: api.VerdictUnknown}} {
			if v := c.Settle("w", c.Lease("w"), s); v.Error != nil {
				t.Fatal(v.Error)
			}
		}
		if a, err := c.Admin.Agent(t.Context(), "w"); err != nil || a.Failed != 1 || a.Lost != 0 {
			t.Errorf("%d failed and %d lost, want only the unknown attempt as failed: %v", a.Failed, a.Lost, err)
		}
	})
}
