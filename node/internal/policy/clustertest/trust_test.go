//go:build integration

package clustertest_test

import (
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/policy/trust"
)

// fail has agent "bad" fail n tasks.
func fail(t *testing.T, c *nodetest.Cluster, n int) {
	t.Helper()
	for range n {
		c.Submit(api.TaskSpec{Action: "build", Target: "go"})
		if v := c.Settle("bad", c.Lease("bad"), api.Settlement{Verdict: api.VerdictFail, Error: "broken", NoRetry: true}); v.Error != nil {
			t.Fatal(v.Error)
		}
	}
}

// awaitFailed waits until the local replica of every running node shows n failures of agent "bad".
func awaitFailed(t *testing.T, c *nodetest.Cluster, n uint64) (last api.Trust) {
	t.Helper()
	for _, x := range c.Running() {
		c.Eventually(fmt.Sprint(n, " failures on ", x.ID), func() (err error) {
			if last, err = x.Trust(api.WithStale(t.Context()), "bad"); err == nil && (last.Failed != n || last.MeasuredBy != x.ID) {
				err = fmt.Errorf("%+v", last)
			}
			return err
		})
	}
	return last
}

func controlRevision(n *nodetest.Node) (revision uint64) {
	n.Router().Control.View(func(c *ledger.Control) { revision = c.Revision(ledger.TableTallyLog) })
	return revision
}

// An untrusted agent must not gain autonomy through a restore, even from a backup that is taken
// right after its last failure.
func TestTrustSurvivesBackupAndRestore(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("bad", "build:go")
		if _, err := c.Admin.SetAutonomy(t.Context(), api.Autonomy{FleetID: "prod", Tier: api.LevelReliable}); err != nil {
			t.Fatal(err)
		}
		fail(t, c, 25)
		before := awaitFailed(t, c, 25)
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		if after := awaitFailed(t, c, 25); after.Level != api.LevelUntrusted || after.Tier != api.TrustLow || !after.MeasuredFrom.Equal(before.MeasuredFrom) {
			t.Errorf("after the restore: %+v; before: %+v", after, before)
		}
		c.Submit(api.TaskSpec{FleetID: "prod", Action: "build", Target: "go"})
		if got, err := c.Admin.Lease(t.Context(), api.LeaseRequest{AgentID: "bad", Max: 1, WaitSeconds: 10}); err != nil || len(got.Tasks) != 0 {
			t.Fatalf("the untrusted agent got %+v, %v", got.Tasks, err)
		}
		fail(t, c, 3)
		c.Advance(2 * trust.BatchInterval)
		awaitFailed(t, c, 28)
	})
}

// A survivor's log is replayed by the restored cluster, which must not count it again.
func TestTrustSurvivesRestoreFromSurvivor(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("bad", "build:go")
		fail(t, c, 4)
		c.Advance(2 * trust.BatchInterval)
		fail(t, c, 2)
		awaitFailed(t, c, 6)
		c.Nodes[0].Kill()
		c.Restore(node.RestoreConfig{Survivor: c.Nodes[0].Export()})
		c.Advance(2 * trust.BatchInterval)
		awaitFailed(t, c, 6)
	})
}

// Attempts are replicated in batches, and reach a node that never saw them.
func TestCountsReachNewNodeInBatches(t *testing.T) {
	nodetest.Run(t, nodetest.Options{LogRetain: 4}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("bad", "build:go")
		c.Advance(trust.BatchInterval)
		start := controlRevision(c.Nodes[0])
		fail(t, c, 20)
		c.Advance(2 * trust.BatchInterval)
		busy := controlRevision(c.Nodes[0])
		c.Advance(6 * trust.BatchInterval)
		if idle := controlRevision(c.Nodes[0]); busy-start < 1 || busy-start > 2 || idle != busy {
			t.Errorf("%d batches for 20 attempts, %d while idle", busy-start, idle-busy)
		}
		c.AddNode()
		c.RemoveNode(c.Nodes[0])
		c.Nodes[0].Stop()
		awaitFailed(t, c, 20)
		fail(t, c, 1)
		c.Leader(1).Kill() // before its batch
		c.Advance(4 * trust.BatchInterval)
		awaitFailed(t, c, 21)
	})
}

// The files of an earlier release are imported once, when the cluster reaches format 3.
func TestCountsAreImportedOnce(t *testing.T) {
	var format atomic.Uint32
	format.Store(ledger.Format2)
	nodetest.Run(t, nodetest.Options{MaxFormat: func(string) uint8 { return uint8(format.Load()) }}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("bad", "build:go")
		yesterday := time.Now().Unix()/86400 - 1
		restartWithOldFiles := func() {
			for _, n := range c.Nodes {
				n.Stop()
				for name, content := range map[string]string{
					"agents.json":       `{"since_ms":1000,"upto":{"1":1},"agents":{"bad":{"f":40,"u":50,"w":7200}}}`,
					"agent_scores.json": fmt.Sprintf(`[{"day":%d,"scores":{"bad":123}}]`, yesterday),
				} {
					if err := (files.FS{FS: n.FS}).Replace(filepath.Join(nodetest.DataDir, name), []byte(content)); err != nil {
						t.Fatal(err)
					}
				}
			}
			for _, n := range c.Nodes {
				n.Restart()
			}
			c.AwaitReady()
		}
		restartWithOldFiles()
		fail(t, c, 2)
		awaitFailed(t, c, 42)
		format.Store(ledger.Format3)
		c.Advance(4 * trust.BatchInterval)
		fail(t, c, 1)
		c.Advance(2 * trust.BatchInterval)
		restartWithOldFiles()
		c.Advance(2 * trust.BatchInterval)
		awaitFailed(t, c, 43)
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		got := awaitFailed(t, c, 43)
		h, err := c.Nodes[0].TrustHistory(t.Context(), "bad")
		if err != nil || len(h.Days) != 2 || h.Days[0].Score != .123 || got.MeasuredFrom.UnixMilli() != 1000 || got.Score > .15 {
			t.Errorf("history %+v, %v; trust %+v", h, err, got)
		}
	})
}

// At midnight the scores are stored, on all nodes.
func TestHistoryIsReplicated(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Now().Truncate(24 * time.Hour).Add(48*time.Hour - 20*time.Second))) // virtual time: until just before midnight
		c := nodetest.Start(t, nodetest.Options{})
		c.Register("bad", "build:go")
		fail(t, c, 4)
		c.Advance(20*time.Second + 2*trust.BatchInterval)
		fail(t, c, 20)
		for _, n := range c.Nodes {
			c.Eventually("the history on "+n.ID, func() error { // a follower applies the last failure later
				h, err := n.TrustHistory(api.WithStale(t.Context()), "bad")
				if err != nil || len(h.Days) != 2 || h.Days[0].Score != .3 || h.Days[1].Score > .1 {
					return fmt.Errorf("%+v, %v", h, err)
				}
				return nil
			})
		}
	})
}

// A restore that loses the end of a shard's log must not hide the attempts that reuse its indexes.
func TestCountingResumesAfterShortenedLog(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("bad", "build:go")
		c.Advance(trust.BatchInterval)
		ahead := &ledger.TalliesAdd{Shard: 1, To: 1 << 20, Tallies: []ledger.Tally{{Agent: "bad", Counts: ledger.Counts{Failed: 5}}}}
		if a := c.Nodes[0].Router().Do(t.Context(), 0, []ledger.Command{ahead})[0]; a.Err != nil || a.Outcome.Code != ledger.OK {
			t.Fatalf("%+v", a)
		}
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		c.Advance(2 * trust.BatchInterval)
		fail(t, c, 2)
		awaitFailed(t, c, 7)
	})
}
