//go:build integration

package clustertest_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/testhook"
	"github.com/quorate/quorate/raftstore"
)

var raiseToNewerFormat = &ledger.Format{Version: ledger.FormatNow + 1}

// newerMachine is the task shard of a later build. It accepts the next format, and then writes it in its checkpoints.
type newerMachine struct {
	raftstore.Machine
	raised *atomic.Bool
}

func (m newerMachine) Apply(e raftstore.Entry) [][]byte {
	e.Commands = slices.Clone(e.Commands)
	for i, command := range e.Commands {
		if bytes.Equal(command, raiseToNewerFormat.Append(nil)) {
			m.raised.Store(true)
			e.Commands[i] = (&ledger.Format{Version: ledger.FormatNow}).Append(nil)
		}
	}
	return m.Machine.Apply(e)
}

func (m newerMachine) Freeze() raftstore.Changes {
	changes := m.Machine.Freeze()
	if m.raised.Load() {
		changes.Meta[2]++
	}
	return changes
}

func (m newerMachine) Restore(r raftstore.Reader, meta []byte) error {
	if len(meta) > 2 && meta[2] > ledger.FormatNow {
		meta = slices.Clone(meta)
		meta[2]--
	}
	return m.Machine.Restore(r, meta)
}

// withNewerFormat runs a test on a node whose task shard has adopted the next format. The control shard adopts it last, and
// has not yet. After rollBack, the node starts with this build.
func withNewerFormat(t *testing.T, test func(t *testing.T, c *nodetest.Cluster, rollBack func())) {
	var raised, rolledBack atomic.Bool
	configure := func(cfg *node.Config) {
		cfg.SelfRescue = true
		if !rolledBack.Load() {
			testhook.Of(cfg).WrapTaskMachine = func(m raftstore.Machine) raftstore.Machine { return newerMachine{m, &raised} }
		}
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: configure}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].Router().Propose(1, []ledger.Command{raiseToNewerFormat})
		c.Advance(time.Second)
		test(t, c, func() { rolledBack.Store(true) })
	})
}

func expectNewerFormat(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "run the newer build") {
		t.Errorf("%s: got %v, want the advice to run the newer build", what, err)
		return
	}
	for _, wrong := range []string{"damaged", "malformed", "rescue", "repair"} {
		if strings.Contains(err.Error(), wrong) {
			t.Errorf("%s: got %v, want no %q in it", what, err, wrong)
		}
	}
	if !node.NeedsNewerBuild(err) {
		t.Errorf("%s: NeedsNewerBuild is false for %v", what, err)
	}
}

func restoreFrom(t *testing.T, cfg node.RestoreConfig) error {
	cfg.DataDir = t.TempDir()
	cfg.Members = []node.RestoreMember{{NodeID: "n1", PeerAddr: "127.0.0.1:7701"}}
	cfg.Now = time.Now()
	_, err := node.Restore(t.Context(), cfg)
	if names, _ := os.ReadDir(cfg.DataDir); len(names) > 0 {
		t.Errorf("the restore has written %s, want nothing", names[0].Name())
	}
	return err
}

// storedData returns the files of a node's Raft log and audit journal, without the zeros that are allocated ahead.
func storedData(t *testing.T, n *nodetest.Node) map[string]string {
	dir := filepath.Join(t.TempDir(), "copy")
	if _, err := vfs.Clone(n.FS, vfs.Default, nodetest.DataDir, dir); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for _, pattern := range []string{"log/*", "journal/*"} {
		names, _ := fs.Glob(os.DirFS(dir), pattern)
		if len(names) == 0 {
			t.Fatalf("the data directory has no %s", pattern)
		}
		for _, name := range names {
			data, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil {
				t.Fatal(err)
			}
			files[name] = strings.TrimRight(string(data), "\x00")
		}
	}
	return files
}

func TestDirectoryOfANewerFormatIsNotDamaged(t *testing.T) {
	for name, end := range map[string]func(*nodetest.Node){"in a checkpoint": (*nodetest.Node).Stop, "only in the log": (*nodetest.Node).Kill} {
		t.Run(name, func(t *testing.T) {
			withNewerFormat(t, func(t *testing.T, c *nodetest.Cluster, rollBack func()) {
				n := c.Nodes[0]
				c.Submit(anyTask)
				end(n)
				rollBack()
				before := storedData(t, n)
				n.MayFail = true
				for range 2 {
					err := n.TryRestart()
					expectNewerFormat(t, "the start", err)
					if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != "newer_format" || node.NeedsRepair(err) {
						t.Fatalf("the start: got %v, want the code newer_format and no repair", err)
					}
				}
				after := storedData(t, n)
				for name, data := range before {
					if after[name] != data {
						t.Errorf("the refused starts have changed %s", name)
					}
				}
				dir := filepath.Join(t.TempDir(), "survivor")
				if _, err := vfs.Clone(n.FS, vfs.Default, nodetest.DataDir, dir); err != nil {
					t.Fatal(err)
				}
				expectNewerFormat(t, "a salvage", restoreFrom(t, node.RestoreConfig{Survivor: dir}))
				expectNewerFormat(t, "a salvage that accepts losses", restoreFrom(t, node.RestoreConfig{Survivor: dir, SkipDamaged: true, AcceptLost: true}))
			})
		})
	}
}

func TestBackupOfANewerFormatIsNotDamaged(t *testing.T) {
	withNewerFormat(t, func(t *testing.T, c *nodetest.Cluster, _ func()) {
		path, _, err := backup.Write(t.Context(), c.Admin, t.TempDir(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		_, err = backup.Check(path)
		expectNewerFormat(t, "the check", err)
		if errors.Is(err, backup.ErrDamaged) {
			t.Errorf("the check: %v wraps ErrDamaged", err)
		}
		expectNewerFormat(t, "the restore", restoreFrom(t, node.RestoreConfig{Backup: path}))
	})
}

func TestNodeLogsThatItRaisesTheFormat(t *testing.T) {
	const message = "raised the ledger format"
	hold := ledger.FormatNow - 1
	options := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) { cfg.HoldFormat = hold }, MaxFormat: func(string) uint8 { return ledger.FormatNow }}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		c.RestartAll()
		c.Advance(time.Minute)
		if strings.Contains(c.Log(), message) {
			t.Errorf("a new cluster that holds its format has logged %q", message)
		}
		hold = 0
		c.RestartAll()
		c.Advance(time.Minute)
		if got := strings.Count(c.Log(), message); got != 2 {
			t.Errorf("the node has logged %q %d times, want once for each of 2 shards", message, got)
		}
	})
}

func TestAddedShardsLogNoRaiseOfTheFormat(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 3}, func(t *testing.T, c *nodetest.Cluster) {
		c.RestartAll() // so that no process has founded the cluster
		growToSix(c)
		if strings.Contains(c.Log(), "raised the ledger format") {
			t.Error("the format has not changed, but a node has logged that older builds can no longer open its data")
		}
	})
}
