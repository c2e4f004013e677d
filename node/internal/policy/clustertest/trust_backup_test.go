//go:build integration

package clustertest_test

import (
	"context"
	"io"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/policy/trust"
)

// hookedSource calls before just before it fetches the control shard.
type hookedSource struct {
	backup.Source
	before func()
}

func (s hookedSource) Backup(ctx context.Context, shard uint32) (io.ReadCloser, error) {
	if shard == ledger.ControlShard {
		s.before()
	}
	return s.Source.Backup(ctx, shard)
}

// expectRestored backs up through a node right after calling before, restores the backup, and expects
// exactly n failures of agent "bad".
func expectRestored(t *testing.T, c *nodetest.Cluster, via *nodetest.Node, n uint64, before func()) {
	t.Helper()
	path, _, err := backup.Write(t.Context(), hookedSource{c.ClientOf(via), before}, t.TempDir(), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c.Restore(node.RestoreConfig{Backup: path})
	c.Advance(2 * trust.BatchInterval)
	awaitFailed(t, c, n)
}

func TestBackupWaitsForTheImportOfCounts(t *testing.T) {
	var format atomic.Uint32
	format.Store(ledger.Format2)
	nodetest.Run(t, nodetest.Options{MaxFormat: func(string) uint8 { return uint8(format.Load()) }}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("bad", "build:go")
		fail(t, c, 5)
		awaitFailed(t, c, 5)
		leader := c.Leader(0)
		expectRestored(t, c, leader, 5, func() {
			for _, n := range c.Running(leader) {
				n.Host.SetDelay(20 * time.Millisecond) // delays the commit of the import
			}
			format.Store(ledger.Format3)
			for leader.Router().FormatOf(0) < ledger.Format3 {
				c.Advance(time.Millisecond)
			}
		})
	})
}

func TestBackupThroughLaggingControlLeader(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("bad", "build:go")
		c.Advance(trust.BatchInterval)
		control, tasks := c.Nodes[0], c.Nodes[1]
		c.TransferLeader(0, control)
		c.TransferLeader(1, tasks)
		c.Admin = c.ClientOf(tasks)
		fail(t, c, 1)
		expectRestored(t, c, control, 6, func() {
			c.CutOneWay(tasks.Host, control.Host)
			fail(t, c, 5)
			time.AfterFunc(200*time.Millisecond, c.Heal)
		})
	})
}

// With five nodes, each lacks a replica of some task shard.
func TestBackupCoversShardsOnOtherNodes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 5, Shards: 5}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		c.Register("bad", "build:go")
		c.Advance(trust.BatchInterval)
		if replicas := len(*c.Leader(0).Router().Replicas.Of.Load()); replicas >= 5 {
			t.Fatalf("the control leader has %d replicas", replicas)
		}
		expectRestored(t, c, c.Follower(0), 20, func() { fail(t, c, 20) })
	})
}

// A replica that restarts from a checkpoint after a crash has not counted the attempts in it.
func TestNewLeaderReplicatesAttemptsThatItSkipped(t *testing.T) {
	nodetest.Run(t, nodetest.Options{LogRetain: 4}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("bad", "build:go")
		c.Advance(trust.BatchInterval)
		c.AwaitPlacement() // the balancer would move any other leader, whose successor sends a batch
		first := c.Leader(1)
		late := c.Running(first, c.Leader(0))[0]
		c.Admin = c.ClientOf(first)
		fail(t, c, 1)
		for start := controlRevision(first); controlRevision(first) == start; {
			c.Advance(10 * time.Millisecond) // until a batch interval starts
		}
		revision := controlRevision(first)
		fail(t, c, 20)
		awaitFailed(t, c, 21)
		late.Stop() // writes a checkpoint, and the counts file that a crash would not
		if err := (files.FS{FS: late.FS}).Replace(filepath.Join(nodetest.DataDir, "agents.json"), []byte("null")); err != nil {
			t.Fatal(err)
		}
		late.Restart()
		c.AwaitReady()
		if controlRevision(first) != revision {
			t.Fatal("the leader has sent the batch")
		}
		c.TransferLeader(1, late)
		fail(t, c, 1)
		c.Advance(2 * trust.BatchInterval)
		awaitFailed(t, c, 22)
	})
}
