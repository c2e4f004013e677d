//go:build integration

package clustertest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

// On any node, Why explains how the holder was chosen or what a task is waiting for.
func TestWhy(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		rate := func(x float64) *float64 { return &x }
		for id, m := range map[string]api.Manifest{
			"a": {Capabilities: []api.Capability{{Action: "deploy", Target: "sharepoint", Confidence: rate(.95)}}},
			"b": {Capabilities: []api.Capability{{Action: "deploy", Target: "*", Confidence: rate(.95)}}},
			"c": {Capabilities: []api.Capability{{Action: "audit", Target: "dtac"}}},
		} {
			m.AgentID = id
			if _, err := n.Register(t.Context(), m); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := n.Heartbeat(t.Context(), "b", api.Heartbeat{Load: .9}); err != nil {
			t.Fatal(err)
		}
		first := n.MustSubmit(api.TaskSpec{Action: "deploy", Target: "sharepoint", IdempotencyKey: "k1"})
		time.Sleep(2 * time.Millisecond) // within one millisecond, the IDs would decide the order
		second := n.MustSubmit(api.TaskSpec{Action: "deploy", Target: "sharepoint", IdempotencyKey: "k1b"})
		why := func(of *nodetest.Node, id, want string) {
			t.Helper()
			var got api.Why
			c.Eventually("Why to report "+want, func() error {
				var err error
				if got, err = of.Why(t.Context(), id); err == nil && !strings.Contains(got.Summary, want) {
					return problem.NoTask(got.Summary)
				}
				return err
			})
		}
		for _, of := range c.Nodes {
			why(of, first, "waits: next in its queue, for 2 healthy workers")
		}
		l := n.MustLease("a")
		other := first
		if l.TaskID == first {
			other = second
		}
		for _, of := range c.Nodes {
			why(of, l.TaskID, "given to a: success .95, load .00, trust .60; b ranked lower on load; c lacks deploy:sharepoint")
		}
		n.MustSettle("a", l, "complete")
		why(n, l.TaskID, "ended: completed")
		why(n, other, "waits: next in its queue")
		lone := n.MustSubmit(api.TaskSpec{Action: "nobody", Target: "does"})
		why(n, lone, "waits: no worker can do nobody:does")
		if _, err := n.Heartbeat(t.Context(), "c", api.Heartbeat{State: api.AgentDraining}); err != nil {
			t.Fatal(err)
		}
		drained := n.MustSubmit(api.TaskSpec{Action: "audit", Target: "dtac"})
		why(n, drained, "waits: no worker can do audit:dtac (1 could, draining)")
	})
}

// On any node, Why explains waits that are caused by concurrency limits, other fleets, delays,
// dependencies and approvals.
func TestWhyExplainsLimits(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		m := nodetest.Manifest("one", 0, "vet:*", "sum:x")
		m.Capabilities[0].MaxConcurrent = 1
		if _, err := c.Nodes[0].Register(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		m = nodetest.Manifest("few", 1, "sum:x")
		if _, err := c.Nodes[0].Register(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		why := func(id, want string, details ...string) {
			t.Helper()
			for _, n := range c.Nodes {
				c.Eventually("Why to report "+want, func() error {
					got, err := n.Why(t.Context(), id)
					if err != nil {
						return err
					}
					text := strings.Join(got.Details, "\n")
					for _, d := range details {
						if !strings.Contains(text, d) {
							return problem.NoTask(got.Summary + "\n" + text)
						}
					}
					if !strings.HasPrefix(got.Summary, want) {
						return problem.NoTask(got.Summary)
					}
					return nil
				})
			}
		}
		c.Nodes[0].MustSubmit(api.TaskSpec{Action: "vet", Target: "a"})
		l := c.Nodes[2].MustLease("one")
		next := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "vet", Target: "b"})
		why(next, "waits: next in its queue, for 1 healthy worker at the concurrency limit", "one could, but holds 1 task of vet:*, its max_concurrent")
		sum := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "sum", Target: "x"})
		c.Nodes[1].MustLease("few")
		why(sum, "given to few: ")
		second := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "sum", Target: "x"})
		why(second, "waits: next in its queue, for 2 healthy workers", "few could, but holds 1 task, its max_concurrent_tasks")
		c.Nodes[2].MustSettle("one", l, "complete")
		why(next, "waits: next in its queue, for 1 healthy worker")

		later := time.Now().Add(time.Hour)
		why(c.Nodes[0].MustSubmit(api.TaskSpec{Action: "sum", Target: "x", NotBefore: &later}), "waits until "+later.UTC().Format("2006-01-02T15:04"))
		why(c.Nodes[0].MustSubmit(api.TaskSpec{Action: "sum", Target: "x", After: []string{second}}), "waits for 1 task to complete", second)
		why(c.Nodes[0].MustSubmit(api.TaskSpec{Action: "sum", Target: "x", Approval: []byte(`{"approvers":1}`)}), "waits for approval: 0 of 1", "quorate task approve ")

		specs := make([]api.TaskSpec, 64)
		for i := range specs {
			specs[i] = api.TaskSpec{Action: "none", Target: "x", FleetID: "flood"}
		}
		if _, err := c.Nodes[0].Submit(t.Context(), specs, "test"); err != nil {
			t.Fatal(err)
		}
		why(c.Nodes[0].MustSubmit(api.TaskSpec{Action: "none", Target: "x"}), "waits: no worker can do none:x")
		c.Nodes[0].MustRegister("able", "none:*")
		behind := make([]api.TaskSpec, 64)
		for i := range behind {
			behind[i] = api.TaskSpec{Action: "none", Target: "x"}
		}
		vs, err := c.Nodes[0].Submit(t.Context(), behind, "test")
		if err != nil {
			t.Fatal(err)
		}
		why(vs[len(vs)-1].TaskID, "waits: behind ", "other fleets have ")
	})
}
