//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// skipEntries calls change while a node is cut off, and then makes the node catch up by snapshot.
func skipEntries(c *nodetest.Cluster, away *nodetest.Node, change func(at *nodetest.Node)) {
	c.Partition(away)
	c.Leader(0, away)
	other := c.Leader(1, away)
	c.Advance(5 * time.Second)
	change(other)
	for i := range 200 {
		other.MustSubmit(api.TaskSpec{Action: "fill", Target: "log"})
		other.MustRegister(fmt.Sprint("filler", i), "no:work")
		c.Advance(150 * time.Millisecond)
	}
	c.Heal()
	for shard := range 2 {
		installed := regexp.MustCompile(fmt.Sprintf(`snapshot installed.* shard=%d`, shard))
		c.Eventually("a snapshot", func() error {
			if !installed.MatchString(c.Log()) {
				return fmt.Errorf("none of shard %d", shard)
			}
			return nil
		})
	}
	c.Advance(time.Second)
}

func leaseForAnHour(t *testing.T, n *nodetest.Node) api.Lease {
	if _, err := n.Register(t.Context(), nodetest.Manifest("solo", 1, "x:y")); err != nil {
		t.Fatal(err)
	}
	n.MustSubmit(api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 3600})
	return n.MustLease("solo")
}

func TestSnapshotEndsLeasesAndWaits(t *testing.T) {
	nodetest.Run(t, nodetest.Options{LogRetain: 8}, func(t *testing.T, c *nodetest.Cluster) {
		away := c.Follower(1)
		l := leaseForAnHour(t, away)
		ended := make(chan string, 1)
		c.Go(func(ctx context.Context) {
			task, _ := away.Task(ctx, l.TaskID, time.Minute)
			ended <- task.State
		})
		c.Advance(time.Second)
		skipEntries(c, away, func(at *nodetest.Node) { at.MustComplete("solo", l, `1`) })
		if len(ended) == 0 || <-ended != "completed" {
			t.Error("the waiting call did not return the completed task")
		}
		away.MustSubmit(api.TaskSpec{Action: "x", Target: "y"})
		away.MustLease("solo")
	})
}

func TestSnapshotUpdatesAgentsAndTokens(t *testing.T) {
	nodetest.Run(t, nodetest.Options{LogRetain: 8, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		away := c.Follower(0)
		away.MustComplete("solo", leaseForAnHour(t, away), `1`)
		away.MustRegister("gone", "no:work")
		dismissed := make(chan error, 1)
		c.Go(func(ctx context.Context) {
			dismissed <- away.Session(ctx, "gone", nil, func(api.SessionEvent) error { return nil })
		})
		viewer, token := away.ClientAs(api.NewToken{Name: "ann", Roles: []string{"viewer"}})
		c.ExpectCode("", nodetest.Err(viewer.Tasks(t.Context(), api.TaskFilter{})))
		c.Advance(time.Second)
		skipEntries(c, away, func(at *nodetest.Node) {
			at.MustRegister("solo", "new:skill")
			c.ExpectCode("", at.Deregister(t.Context(), "gone"))
			c.ExpectCode("", c.ClientOf(at).RevokeToken(t.Context(), token.ID))
		})
		if len(dismissed) == 0 {
			t.Error("the deregistered agent keeps its session")
		}
		if _, err := viewer.Tasks(t.Context(), api.TaskFilter{}); err == nil {
			t.Error("the revoked token still works")
		}
		away.MustSubmit(api.TaskSpec{Action: "new", Target: "skill"})
		away.MustLease("solo")
	})
}

func TestNodeWithoutAReplicaForgetsAnEndedLease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AddNode()
		c.AwaitPlacement()
		for _, n := range c.Nodes {
			if n.Router().TaskShard(1) == nil {
				c.Leader(1).MustComplete("solo", leaseForAnHour(t, n), `1`)
				leaseForAnHour(t, n)
				return
			}
		}
		t.Fatal("every node has a replica")
	})
}
