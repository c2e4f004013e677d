//go:build integration

package clustertest_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestLargestCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		joinNodes(c, members.MaxMembers-len(c.Nodes))
		awaitGrowth(c, ledger.MaxTaskShards, ledger.GrowthOpen)
		c.AwaitPlacement()
		c.ExpectCode("", keyBook{}.submit(t, c.Admin, keyedSpecs("k", 200)))
		if m, err := backup.Check(c.Backup()); err != nil || !m.Consistent || m.Shards != 1+ledger.MaxTaskShards {
			t.Errorf("a backup of %d shards, consistent: %t, %v", m.Shards, m.Consistent, err)
		}
		c.ExpectCode("too_many_members", nodetest.Err(c.Admin.AddNode(t.Context(), "extra", "")))

		// An earlier release admits any number of nodes.
		c.ExpectCode("", c.Nodes[0].Router().Do(t.Context(), 0, []ledger.Command{&ledger.NodeAdmit{NodeID: "extra"}})[0].Err)
		join := api.JoinRequest{ClusterID: c.Nodes[0].Router().ID.ClusterID.String(), RaftID: "1", NodeID: "extra", PeerAddr: c.NewHost().IP() + ":1"}
		c.ExpectCode("too_many_members", nodetest.Err(c.Nodes[0].Join(t.Context(), join)))
	})
}

func TestConcurrentAdmissionsKeepTheLimit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		add := func(id string) error { return nodetest.Err(c.Admin.AddNode(t.Context(), id, "")) }
		c.ExpectCode("", add("first"))
		var rejected atomic.Int32
		var wait sync.WaitGroup
		for i := range members.MaxMembers {
			wait.Go(func() {
				if err := add(fmt.Sprint("x", i)); err != nil {
					c.ExpectCode("too_many_members", err)
					rejected.Add(1)
				}
			})
		}
		wait.Wait()
		if got := rejected.Load(); got != 4 {
			t.Errorf("%d nodes were rejected, want 4", got)
		}
		c.ExpectCode("", add("first"))
		c.ExpectCode("", nodetest.Err(c.Nodes[0].RemoveNode(t.Context(), "first", "test")))
		c.ExpectCode("", add("last"))
	})
}

// The new node's store is closed, so it responds to its peers but cannot create a replica.
func TestFailingMembershipChangeIsReportedAndBlocksNoOther(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		broken := c.StartNode()
		c.ExpectCode("", nodetest.Err(c.Admin.AddNode(t.Context(), broken.ID, "")))
		for broken.Router() == nil {
			c.Advance(time.Millisecond)
		}
		c.ExpectCode("", broken.Router().Store.Close())
		awaitReport := func(want bool) {
			c.Eventually(fmt.Sprint("the report to be ", want), func() error {
				health, err := c.Follower(0).Doctor(t.Context())
				reports := func(x api.DoctorCheck) bool {
					return x.Name == "membership changes" && strings.Contains(x.Detail, "add learner n4")
				}
				if err != nil || slices.ContainsFunc(health.Checks, reports) != want {
					return fmt.Errorf("%+v, %v", health.Checks, err)
				}
				return nil
			})
		}
		c.AddNode()
		awaitReport(true)
		broken.Restart()
		c.AwaitMembership(broken, "member")
		awaitReport(false)
	})
}
