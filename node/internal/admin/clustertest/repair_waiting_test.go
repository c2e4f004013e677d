//go:build integration

package clustertest_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// stopDamaged stops a node and records damage to its intact store.
func stopDamaged(t *testing.T, n *nodetest.Node, failed bool) {
	id := n.Router().ID.RaftID
	n.Stop()
	p := repair.Pending{Reason: "test", Old: id, New: id + 1, Failed: failed}
	must(t, files.FS{FS: n.FS}.WriteJSON(nodetest.DataDir+"/repair/pending.json", p))
}

func TestRepairRetriesClosedStores(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		ids := submitLarge(c, 1)
		stopDamaged(t, c.Nodes[0], true)
		stopDamaged(t, c.Nodes[1], true)
		c.Nodes[0].Restart()
		c.Nodes[1].Restart()
		awaitRepair(c)
		expectTasks(c, ids)
	})
}

func TestRepairOfBadSector(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		ids, n := submitLarge(c, 1), c.Nodes[2]
		for suffix, cause := range map[string]error{".wal": syscall.EIO, "/marks": syscall.EBADMSG} {
			n.Stop()
			var started atomic.Bool
			n.FS = errorfs.Wrap(n.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if !started.Load() && strings.HasSuffix(op.Path, suffix) {
					return cause
				}
				return nil
			}))
			n.Restart()
			started.Store(true)
			c.Advance(5 * time.Second)
			if n.Router() != nil {
				t.Fatal("the member was replaced before it was known to be down")
			}
			awaitRepair(c)
		}
		expectTasks(c, ids)
	})
}

func TestDamagedNodeGetsNoLeadership(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		n, other := c.Leader(1), c.Follower(1)
		stopDamaged(t, n, false)
		other.Stop()
		n.Restart()
		c.Advance(20 * time.Second)
		terms := func() uint64 {
			status, _ := n.Router().Store.ShardStatus(1)
			return status.Term
		}
		before := terms()
		c.Advance(25 * time.Second)
		if n.Leads(1) || terms() != before {
			t.Errorf("leads: %v; the term went from %d to %d", n.Leads(1), before, terms())
		}
	})
}

func TestDamagedNodeKeepsLastIntactBackup(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	dir := t.TempDir()
	o := scheduled(dir, 1)
	o.Shards = 1
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		awaitFiles(c, dir, "1")
		submitLarge(c, 9)
		awaitFiles(c, dir, "1 2")
		n.Stop()
		damageFile(t, n, "state/*.sst", "flip")
		n.Restart()
		for _, want := range []string{"2 3", "2 3 4", "2 4 5"} {
			awaitFiles(c, dir, want)
		}
		if m, err := backup.Check(pathOf(t, dir, 5)); err != nil || !m.OmitsPayloads {
			t.Errorf("got %+v, %v", m, err)
		}
		expectDamageCheck(t, n, "omits damaged payloads")
	})
}

func TestDamagedNodeReclaimsAndPostponesPurge(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n, ids := c.Nodes[0], submitLarge(c, 9)
		n.Stop()
		damageFile(t, n, "state/*.sst", "flip")
		n.Restart()
		c.AwaitReady()
		must(t, nodetest.Err(c.Admin.Cancel(t.Context(), ids[0], "test")))
		must(t, nodetest.Err(c.Admin.Erase(t.Context(), ids[0], "test")))
		store := n.Router().Store
		must(t, nodetest.Err(store.Reclaim(t.Context())))
		attempts := func() int { return strings.Count(c.Log(), "may remain in a damaged file") }
		c.Eventually("the purge", func() error {
			if attempts() == 0 {
				return errors.New("it has not met the damage")
			}
			return nil
		})
		c.Advance(time.Minute)
		if _, pending := store.PurgePending(); !pending || attempts() != 1 {
			t.Errorf("pending: %v after %d attempts", pending, attempts())
		}
	})
}
