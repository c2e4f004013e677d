//go:build integration

package clustertest_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// indexedBacklog is a number of waiting tasks for which a shard stores a backlog index.
const indexedBacklog = 8500

// backlogIndex returns the stored rows of the node's backlog index.
func backlogIndex(n *nodetest.Node) (rows [][]byte, err error) {
	err = n.Router().Store.Reader(1).Scan([]byte(shard.StoredKindNamed("backlog_index").ID), nil, func(_, value []byte) bool {
		rows = append(rows, bytes.Clone(value))
		return true
	})
	return rows, err
}

// awaitBacklogIndex returns a row of the node's backlog index, which an idle shard must write by itself.
func awaitBacklogIndex(c *nodetest.Cluster, n *nodetest.Node) (row []byte) {
	c.Eventually("a backlog index", func() error {
		rows, err := backlogIndex(n)
		if err != nil || len(rows) == 0 {
			return fmt.Errorf("%d rows, error %v", len(rows), err)
		}
		row = rows[len(rows)/2]
		return nil
	})
	return row
}

// expectBacklog checks that the node's scheduler would get each task as the task's own row describes it.
func expectBacklog(t *testing.T, n *nodetest.Node, after string) {
	t.Helper()
	m, count := n.Router().TaskShard(1), 0
	_, waiting := m.Backlog()
	m.View(func(tasks *task.Tasks) {
		for packed, ok := waiting.Next(); ok; packed, ok = waiting.Next() {
			got := packed.Unpack()
			want, _, err := tasks.Task(got.ID)
			if err != nil || [3]any{got.State, got.Epoch, got.ReadyMillis} != [3]any{want.State, want.Epoch, want.ReadyMillis} {
				t.Fatalf("after %s: %+v, want %+v (%v)", after, got, want, err)
			}
			if got.Capability == "send:reading" {
				count++
			}
		}
	})
	if count != indexedBacklog {
		t.Fatalf("after %s: %d tasks wait, want %d", after, count, indexedBacklog)
	}
}

// flipInTable stops the node, damages a table that has the given bytes, and restarts it.
func flipInTable(c *nodetest.Cluster, n *nodetest.Node, text []byte) {
	n.Stop()
	for _, path := range n.Files("state/*.sst") {
		content, _ := files.FS{FS: n.FS}.Read(path)
		if offset := bytes.Index(content, text); offset >= 0 {
			n.FlipBit(path, offset)
			n.Restart()
			return
		}
	}
	c.T().Fatal("no table has the row")
}

func withBacklog(t *testing.T, nodes int, test func(*testing.T, *nodetest.Cluster)) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes") // thousands of tasks
	}
	noCache := func(c *node.Config) { c.TaskCacheBytes = 1 }
	nodetest.Run(t, nodetest.Options{Nodes: nodes, Shards: 1, LogRetain: 8, Config: noCache}, test)
}

func TestBacklogIndexInASnapshotAndARepair(t *testing.T) {
	withBacklog(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		leader, n := c.Leader(1), c.Follower(1)
		n.Kill()
		c.Advance(10 * time.Second) // until the leader keeps no log for it
		unique := randomReading(30)
		leader.MustSubmitMany(indexedBacklog/2, randomReading(8))
		leader.MustSubmit(unique)
		leader.MustSubmitMany(indexedBacklog/2-1, randomReading(8))
		awaitBacklogIndex(c, leader)
		n.Restart()
		c.VerifyLedgers()
		if !strings.Contains(c.Log(), "snapshot installed") {
			t.Fatal("the follower caught up from the log, want a snapshot")
		}
		expectBacklog(t, n, "a snapshot")

		damaged := n.Router().ID.RaftID
		flipInTable(c, n, unique.Input)
		c.Eventually("the replica with a damaged task row is replaced", func() error {
			restartForRepair(c, n)
			if r := n.Router(); r == nil || r.ID.RaftID == damaged {
				return fmt.Errorf("it has not rejoined with a raft ID other than %x", damaged)
			}
			return nil
		})
		c.AwaitReady()
		c.AwaitPlacement()
		c.VerifyLedgers()
		expectBacklog(t, n, "a repair")
	})
}

func TestBacklogIndexOfASingleNode(t *testing.T) {
	withBacklog(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		n, spec := c.Nodes[0], randomReading(8)
		spec.FleetID = "tenant"
		if _, err := c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: spec.FleetID}); err != nil {
			t.Fatal(err)
		}
		n.MustSubmitMany(indexedBacklog, spec)
		row := awaitBacklogIndex(c, n)
		n.Kill()
		n.Restart()
		expectBacklog(t, n, "a crash")

		flipInTable(c, n, row)
		c.AwaitReady()
		expectBacklog(t, n, "a bit flip in the index")
		awaitBacklogIndex(c, n)
		if err := n.Router().Store.Scrub(func(int) error { return nil }); err != nil {
			t.Errorf("the scrub finds %v after the index was rebuilt, want no damage", err)
		}

		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		awaitBacklogIndex(c, n)
		c.RestartAll()
		expectBacklog(t, n, "a restore")

		if _, err := c.Admin.PurgeFleet(t.Context(), spec.FleetID); err != nil {
			t.Fatal(err)
		}
		c.RestartAll()
		c.Advance(4 * time.Second) // until the checkpoint
		if rows, err := backlogIndex(n); err != nil || len(rows) > 0 {
			t.Errorf("the purge leaves %d rows, error %v; want none", len(rows), err)
		}
	})
}

// The start does not read the damaged row, and no worker asks for its task.
func TestBacklogIndexDoesNotHideDamageFromARescue(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes") // thousands of tasks
	}
	roomy := func(cfg *node.Config) { cfg.DiskBudgetBytes = 256 << 20 }
	nodetest.Run(t, edgeNode(roomy), func(t *testing.T, c *nodetest.Cluster) {
		s := newSite(c)
		for _, id := range s.n.MustSubmitMany(indexedBacklog, randomReading(8))[:100] {
			s.acked[id] = time.Now()
		}
		awaitBacklogIndex(c, s.n)
		flipInTable(c, s.n, s.inputs[1])
		s.supervise(10 * time.Second)
		if reports := s.reports(); len(reports) != 1 {
			t.Fatalf("%d rescues, want 1", len(reports))
		}
		s.expectService()
		awaitBacklogIndex(c, s.n)
	})
}
