//go:build integration

package clustertest_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// An agent that stops sending heartbeats is unresponsive after three intervals, and healthy after
// its next heartbeat.
func TestSilentAgent(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: func(cfg *node.Config) { cfg.AgentInterval = 200 * time.Millisecond }}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[1].MustRegister("a", "x:y")
		c.Nodes[0].MustSubmit(api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 600, RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.05}})
		first := c.Nodes[1].MustLease("a")
		if _, err := c.Nodes[0].Heartbeat(t.Context(), "a", api.Heartbeat{}); err != nil {
			t.Fatal(err)
		}
		c.Eventually("unresponsive", func() error {
			if a, err := c.Nodes[2].Agent(t.Context(), "a"); err != nil || a.State != api.AgentUnresponsive {
				return fmt.Errorf("%w %s", err, a.State)
			}
			return nil
		})
		second := c.Nodes[0].MustLease("a")
		if second.TaskID != first.TaskID || second.Epoch <= first.Epoch {
			t.Fatalf("%+v after %+v", second, first)
		}
		c.Eventually("the agent to be healthy", func() error { // the agent may time out again before it is read
			if _, err := c.Nodes[0].Heartbeat(t.Context(), "a", api.Heartbeat{Load: 0.5, CurrentTasks: 1}); err != nil {
				return err
			}
			if a, err := c.Nodes[2].Agent(t.Context(), "a"); err != nil || a.State != api.AgentHealthy || a.Load != 0.5 {
				return fmt.Errorf("%w %+v", err, a)
			}
			return nil
		})
	})
}

// An agent that misses more than three heartbeats keeps its task until the lease expires, and no
// longer.
func TestSilentHolder(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: func(cfg *node.Config) { cfg.AgentInterval = 700 * time.Millisecond }}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[1].MustRegister("a", "x:y")
		c.Nodes[0].MustSubmit(api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 4, RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.05}})
		began := time.Now()
		first := c.Nodes[1].MustLease("a")
		c.Eventually("the agent to be unresponsive without leases", func() error {
			switch a, err := c.Nodes[2].Agent(t.Context(), "a"); {
			case err != nil:
				return err
			case a.State != api.AgentUnresponsive:
				return fmt.Errorf("it is %s", a.State)
			case !strings.Contains(a.StateReason, "holds nothing"):
				t.Fatalf("lost: %s", a.StateReason)
			}
			return nil
		})
		if after := time.Since(began); after < 4*time.Second {
			t.Errorf("lost after %v, with a lease of 4 s", after)
		}
		c.Eventually("the lease to expire", func() error {
			if x := c.Nodes[0].MustTask(first.TaskID); x.Attempts != 1 || x.LastError != "lease_expired" {
				return errors.New(x.State)
			}
			return nil
		})
	})
}
