//go:build integration

package clustertest_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func readsFrom(op errorfs.Op, dir string) bool {
	isRead := op.Kind == errorfs.OpFileRead || op.Kind == errorfs.OpFileReadAt
	return isRead && strings.HasPrefix(op.Path, nodetest.DataDir+"/"+dir)
}

func TestRescueOutlastsBriefReadErrors(t *testing.T) {
	nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
		s, n := newSite(c), c.Nodes[0]
		n.Kill()
		recovers := time.Now().Add(5 * time.Second)
		n.InjectErrors(func(op errorfs.Op) error {
			if time.Now().Before(recovers) && (readsFrom(op, "log/") || readsFrom(op, "journal/")) && !hasFile(n, "damaged") {
				return syscall.EIO
			}
			return nil
		})
		n.Restart()
		c.AwaitReady()
		if missing := s.expectService(); missing > 0 {
			t.Errorf("%d tasks are missing, want none: %+v", missing, s.reports())
		}
		expectDamageCheck(t, n, "nothing was lost")
	})
}

// The damaged row hides the second error from the first pass over the tables.
func TestRescueDropsNoFileThatItMayNotOpen(t *testing.T) {
	nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
		s, n := newSite(c), c.Nodes[0]
		n.Stop()
		s.damageRow()
		var opened sync.Map
		n.InjectErrors(func(op errorfs.Op) error {
			isTable := op.Kind == errorfs.OpOpen && strings.HasPrefix(op.Path, nodetest.DataDir+"/state/0")
			hasSpare := hasFile(n, "state/spare/"+n.FS.PathBase(op.Path))
			if !isTable || hasSpare || hasFile(n, "rescue") || hasFile(n, "damaged") || !strings.Contains(c.Log(), "rescuing this node") {
				return nil
			}
			if _, again := opened.LoadOrStore(op.Path, true); again {
				return syscall.EMFILE
			}
			return nil
		})
		if err := n.TryRestart(); !strings.Contains(fmt.Sprint(err), syscall.EMFILE.Error()) {
			t.Fatalf("got %v and the reports %.300v, want a refusal", err, fmt.Sprint(s.reports()))
		}
		n.InjectErrors(nil)
		n.Restart()
		c.AwaitReady()
		if missing := s.expectService(); missing > 150 {
			t.Errorf("%d tasks are missing, want those of one block", missing)
		}
	})
}

func TestRescueKeepsTheLogAroundABadSector(t *testing.T) {
	nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
		s, n := newSite(c), c.Nodes[0]
		n.MustSubmit(randomReading(12 << 10)) // the sector reaches no earlier task
		n.Kill()
		paths := n.Files("log/*.wal")
		newest := paths[len(paths)-1]
		content, _ := files.FS{FS: n.FS}.Read(newest)
		n.BadSector(newest, (len(bytes.TrimRight(content, "\x00"))-4096)&^15)
		n.Restart()
		c.AwaitReady()
		if missing := s.expectService(); missing > 0 {
			t.Errorf("%d tasks from before the bad sector are missing, want none", missing)
		}
		expectDamageCheck(t, n, "shard 1 lost any writes after")
	})
}

func TestOneFailedReadFailsNoTask(t *testing.T) {
	nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
		n, id := c.Nodes[0], submitLarge(c, 1)[0]
		n.Restart()
		c.AwaitReady()
		c.Advance(time.Second)
		var failed atomic.Bool
		n.InjectErrors(func(op errorfs.Op) error {
			if readsFrom(op, "state/") && !failed.Swap(true) {
				return syscall.EIO
			}
			return nil
		})
		task, err := n.Task(t.Context(), id, 0)
		if err != nil || len(task.Input) == 0 || !failed.Load() {
			t.Errorf("got %d bytes of input, %v; a read failed: %t; want the input despite a failed read", len(task.Input), err, failed.Load())
		}
		if strings.Contains(c.Log(), "this node's data is damaged") {
			t.Error("one failed read counts as damage")
		}
	})
}
