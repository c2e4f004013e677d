//go:build integration

package nodetest_test

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var buildTask = api.TaskSpec{Action: "build", Target: "go"}

func startBuilder(c *nodetest.Cluster, cl *client.Client) {
	m := c.Manifest("builder", "build:go")
	c.Go(func(ctx context.Context) {
		_ = cl.Work(ctx, m, func(context.Context, *client.Task) (any, error) { return "built", nil })
	})
}

func TestKillKeepsAcknowledgedTasks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Submit(buildTask)
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Restart()
		}
		c.Leader(1).Restart()
		c.Register("builder", "build:go")
		c.Settle("builder", c.Lease("builder"), api.Settlement{Verdict: "complete"})
		c.AwaitState(id, "completed")
		c.VerifyLedgers()
	})
}

func TestWorkContinuesWithoutTheLeader(t *testing.T) {
	faults := map[string]func(*nodetest.Cluster, *nodetest.Node){
		"kill":   func(_ *nodetest.Cluster, n *nodetest.Node) { n.Kill() },
		"unplug": func(_ *nodetest.Cluster, n *nodetest.Node) { n.Host.Unplug() },
	}
	for name, fault := range faults {
		for _, lines := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/lines=%v", name, lines), func(t *testing.T) {
				nodetest.Run(t, nodetest.Options{Secure: true, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
					old := c.Leader(1)
					startBuilder(c, c.Client(client.Config{URLs: []string{old.URL}, Lines: lines}))
					c.AwaitState(c.Submit(buildTask), "completed")
					fault(c, old)
					c.Leader(1, old)
					c.AwaitState(c.Submit(buildTask), "completed")
					c.Heal()
					c.VerifyLedgers()
				})
			})
		}
	}
}

func TestPartitionedLeaderIsReplaced(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		old := c.Leader(1)
		c.Partition(old)
		startBuilder(c, c.Client(client.Config{URLs: []string{c.Leader(1, old).URL}}))
		c.AwaitState(c.Submit(buildTask), "completed")
		c.Heal()
		c.VerifyLedgers()
	})
}

func TestSecureClusterRequiresAToken(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		resp, err := c.NewHost().HTTP().Get(c.Nodes[0].URL + "/v1/tasks")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusUnauthorized {
			t.Fatalf("status %d, want 401", resp.StatusCode)
		}
	})
}

func TestNodesReachMockServers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		called := make(chan struct{}, 1)
		url, _ := c.Mock(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { called <- struct{}{} }))
		if _, err := c.Admin.PutWebhook(t.Context(), api.NewWebhook{Name: "mock", URL: url, Events: []string{"submit"}}); err != nil {
			t.Fatal(err)
		}
		c.Submit(buildTask)
		select {
		case <-called:
		case <-time.After(time.Minute):
			t.Fatal("the webhook was not called")
		}
	})
}

func TestReplaceAMember(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Submit(buildTask)
		c.AddNode()
		c.RemoveNode(c.Nodes[0])
		c.Nodes[1].Kill() // the quorum now needs the new member
		gateway := c.StartNode()
		startBuilder(c, c.Client(client.Config{URLs: []string{gateway.URL}, OnlyURLs: true}))
		c.AwaitState(id, "completed")
	})
}

func TestRestoreReturnsToTheBackup(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		before := c.Submit(buildTask)
		path := c.Backup()
		after := c.Submit(buildTask)
		c.Restore(node.RestoreConfig{Backup: path})
		c.Task(before)
		if _, err := c.Admin.Task(t.Context(), after, 0); nodetest.Code(err) != "task_not_found" {
			t.Fatalf("a task submitted after the backup: %v", err)
		}
	})
}
