package guarantees_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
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

// The fourth node of a three-node cluster runs as a gateway and accepts no work itself.
func TestFourthNodeIsGateway(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		late := c.StartNode()
		c.Eventually("the node to become a gateway", func() error {
			if len(late.Gateway()) == 0 {
				return errors.New("it knows no member")
			}
			return nil
		})
		gateways := 0
		for _, n := range c.Nodes {
			if len(n.Gateway()) > 0 {
				gateways++
				if _, err := n.Submit(t.Context(), nil, ""); err == nil {
					t.Error("a gateway took work itself")
				}
				c.Eventually("it knows all members", func() error {
					if m := n.Scrape(); !strings.Contains(m, "quorate_l5_gateway_members 3\n") {
						return fmt.Errorf("%.300s", m)
					}
					return nil
				})
			}
		}
		if gateways != 1 {
			t.Fatalf("%d gateways", gateways)
		}
	})
}

// The effect completes after a backup in the oldest ledger format.
func TestOlderBackupVerifiesEffectsFirst(t *testing.T) {
	var upgraded atomic.Bool
	options := nodetest.Options{Nodes: 1, Config: func(c *node.Config) { c.AutoApprove = []string{"pay:*"} }, MaxFormat: func(string) uint8 {
		if upgraded.Load() {
			return ledger.FormatNow
		}
		return ledger.Format1
	}}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("payer", "pay:bank", "check:bank")
		id := c.Submit(api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", Verify: []byte(`{"action":"check","target":"bank"}`)})
		backup := c.Backup()
		c.Settle("payer", c.Lease("payer"), api.Settlement{Verdict: api.VerdictComplete})
		upgraded.Store(true)
		c.Restore(node.RestoreConfig{Backup: backup})
		lease := c.Lease("payer")
		if state := c.Task(id).State; lease.Action != "check" || state != "unknown" {
			t.Fatalf("leased %s while the effect is %s", lease.Action, state)
		}
		c.Settle("payer", lease, api.Settlement{Verdict: api.VerdictComplete, Result: []byte(`{"happened":true}`)})
		c.AwaitState(id, "completed")
	})
}
