//go:build integration

package clustertest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var anyTask = api.TaskSpec{Action: "x", Target: "y"}

func setFactor(c *nodetest.Cluster, factor int) error {
	return nodetest.Err(c.Admin.SetReplication(c.T().Context(), api.Replication{Factor: factor}))
}

func mustSetFactor(c *nodetest.Cluster, factor int) {
	c.T().Helper()
	if err := setFactor(c, factor); err != nil {
		c.T().Fatal(err)
	}
}

func awaitReplication(c *nodetest.Cluster, want api.ReplicationStatus) {
	c.T().Helper()
	c.Eventually(fmt.Sprintf("%+v", want), func() error {
		v, err := c.Admin.Cluster(c.T().Context())
		if err == nil && (v.Replication == nil || *v.Replication != want) {
			err = fmt.Errorf("got %+v, shards %+v", v.Replication, v.Shards)
		}
		return err
	})
}

// writeEveryShard commits a command in each shard, and returns the IDs of the tasks that it created.
func writeEveryShard(c *nodetest.Cluster) (ids []string) {
	c.T().Helper()
	c.Register(fmt.Sprint("a", time.Now().UnixNano()), "other:work")
	for written := map[uint32]bool{}; len(written) < int(c.Running()[0].Router().Shards())-1; {
		ids = append(ids, c.Submit(anyTask))
		written[c.ShardOf(ids[len(ids)-1])] = true
	}
	return ids
}

func expectTasks(c *nodetest.Cluster, ids []string) {
	c.T().Helper()
	for _, id := range ids {
		c.AwaitState(id, "ready")
	}
}

func expectTolerance(c *nodetest.Cluster, status, text string) {
	c.T().Helper()
	d, err := c.Admin.Doctor(c.T().Context())
	i := slices.IndexFunc(d.Checks, func(x api.DoctorCheck) bool { return x.Name == "tolerance" })
	if err != nil || i < 0 || d.Checks[i].Status != status || !strings.Contains(d.Checks[i].Detail, text) {
		c.T().Errorf("want %s with %q; got %+v, %v", status, text, d.Checks, err)
	}
}

func TestFiveReplicasSurviveAnyTwoFailures(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 5, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		awaitReplication(c, api.ReplicationStatus{Factor: 3, Survives: 1})
		ids := writeEveryShard(c)
		mustSetFactor(c, 5)
		expectTolerance(c, "ok", "replicas are moving")
		for i, a := range c.Nodes {
			for _, b := range c.Nodes[:i] {
				awaitReplication(c, api.ReplicationStatus{Factor: 5, Survives: 2})
				a.Kill()
				b.Kill()
				ids = append(ids, writeEveryShard(c)...)
				a.Restart()
				b.Restart()
			}
		}
		awaitReplication(c, api.ReplicationStatus{Factor: 5, Survives: 2})
		expectTolerance(c, "ok", "survives 2 simultaneous")
		mustSetFactor(c, 3)
		awaitReplication(c, api.ReplicationStatus{Factor: 3, Survives: 1})
		c.Eventually("the deletion of surplus replicas", func() error {
			held := 0
			for _, n := range c.Nodes {
				held += len(n.Router().Store.Shards()) - 1
			}
			if held != 2*3 {
				return fmt.Errorf("%d task shard replicas exist", held)
			}
			return nil
		})
		expectTasks(c, ids)
	})
}

func TestFailureDuringReplicationChange(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 5, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		awaitReplication(c, api.ReplicationStatus{Factor: 3, Survives: 1})
		ids := writeEveryShard(c)
		for shard := range uint32(2) { // the administrator, then the leader of a shard that changes
			for _, want := range []api.ReplicationStatus{{Factor: 5, Survives: 2}, {Factor: 3, Survives: 1}} {
				mustSetFactor(c, want.Factor)
				c.Advance(300 * time.Millisecond) // the first step is done
				victim := c.Leader(shard)
				victim.Kill()
				ids = append(ids, writeEveryShard(c)...)
				c.Advance(8 * time.Second) // the other steps happen without the node
				ids = append(ids, writeEveryShard(c)...)
				victim.Restart()
				awaitReplication(c, want)
				c.Advance(2 * time.Second) // all nodes reconnect
			}
		}
		expectTasks(c, ids)
	})
}

func TestReplicationRefusalsAndRestore(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		for _, factor := range []int{-3, 0, 1, 4, 7, 256 + 5} {
			c.ExpectCode("invalid_replication_factor", setFactor(c, factor))
		}
		c.ExpectCode("too_few_nodes_left", setFactor(c, 5))
		x, err := c.Admin.AddNode(t.Context(), "n4", "")
		if f := x.WillHold; err != nil || f == nil || f.TaskShards != 0 || f.ControlVoter || !strings.Contains(f.Hint, "cluster replication 5") {
			t.Errorf("got %+v, %v", f, err)
		}
		c.AwaitMembership(c.StartNode(), "member")
		n5 := c.AddNode()
		awaitReplication(c, api.ReplicationStatus{Factor: 3, Survives: 1})
		expectTolerance(c, "ok", "no task shard on ")

		c.Nodes[0].Kill()
		c.Nodes[1].Kill()
		c.Advance(5 * time.Second)
		if e := n5.Router().NoLeader(1); !strings.Contains(e.Hint, "n1 (unreachable), n2 (unreachable), n3; 2 of them") {
			t.Errorf("got %v", e)
		}
		if v, err := n5.Submit(t.Context(), []api.TaskSpec{anyTask}, "test"); err != nil || v[0].Error == nil || !strings.Contains(v[0].Error.Hint, "n1 (unreachable)") {
			t.Errorf("got %+v, %v", v, err)
		}
		c.Nodes[0].Restart()
		c.Nodes[1].Restart()

		mustSetFactor(c, 5)
		awaitReplication(c, api.ReplicationStatus{Factor: 5, Survives: 2})
		c.ExpectCode("too_few_nodes_left", nodetest.Err(c.Admin.ChangeNode(t.Context(), "n5", "drain")))
		backup := c.Backup()
		n5.Stop()
		c.Advance(time.Second)
		c.ExpectCode("replicas_down", setFactor(c, 3))

		c.Restore(node.RestoreConfig{Backup: backup}, c.Nodes[:3]...)
		awaitReplication(c, api.ReplicationStatus{Factor: 5, Survives: 1})
		c.AwaitPlacement()
		expectTolerance(c, "warn", "only 3 full members")
	})
}

func TestReplicationNeedsFormat3(t *testing.T) {
	nodetest.Run(t, nodetest.Options{MaxFormat: func(string) uint8 { return ledger.Format2 }}, func(t *testing.T, c *nodetest.Cluster) {
		if status, body := c.Nodes[0].Fetch("PUT", "/v1/cluster/replication", "", `{"factor":3}`); !strings.Contains(body, "upgrade_not_finished") {
			t.Errorf("got %d %s", status, body)
		}
	})
}
