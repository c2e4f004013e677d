package raftstore

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestForkStops restarts two of three nodes from older disks. The third holds the only copy of
// later acknowledged writes. It must stop and keep them rather than hang or be overwritten.
func TestForkStops(t *testing.T) {
	for _, c := range []struct {
		name          string
		lost, after   int           // commands the two nodes lose, and commands they commit afterwards
		before, later time.Duration // checkpoint intervals before and after the restart
	}{
		{"shorter log", 40, 0, time.Hour, time.Hour},
		{"longer log", 5, 60, time.Hour, time.Hour},
		{"behind a checkpoint", 300, 20, 20 * time.Millisecond, 20 * time.Millisecond},
		{"a snapshot with a journal of its own", 5, 300, time.Hour, 20 * time.Millisecond},
		{"a snapshot that goes on from the checkpoint", 5, 300, time.Second, 20 * time.Millisecond},
	} {
		runInVirtualTime(t, c.name, func(t *testing.T) {
			w := newCluster(t, 3, 1, func(cfg *Config) { shortLog(cfg); cfg.CheckpointInterval = c.before })
			w.setLatency(100 * time.Microsecond)
			put := func(n int, value string) {
				for i := range n {
					w.must(0, fmt.Sprintf("k%d=%s", i, value))
				}
			}
			put(20, "before")
			w.converge(1)
			keeper := w.nodes[3]
			if c.before < time.Hour {
				eventually(t, "a checkpoint", func() bool { s := keeper.store.Load().Status()[0]; return s.CheckpointIndex == s.Applied })
			}
			old := map[uint64]*vfs.MemFS{1: w.nodes[1].clone(), 2: w.nodes[2].clone()}
			put(c.lost, "lost")
			w.converge(1)
			w.crashAll()
			for id, fs := range old {
				n := w.nodes[id]
				n.cfg.FS, n.cfg.CheckpointInterval = fs, c.later
				n.open(t)
			}
			put(c.after, "after")
			leader := w.leader(0).store.Load()
			if c.after > 100 {
				eventually(t, "only a snapshot helps", func() bool { put(1, "more"); return leader.Status()[0].FirstIndex > uint64(40+c.lost) })
			}

			keeper.open(t)
			err := keeper.awaitFatal(t)
			if !errors.Is(err, ErrDiverged) || !strings.Contains(err.Error(), "restore --from-survivor") {
				t.Fatalf("the node stopped with %v", err)
			}
			if err := keeper.store.Swap(nil).Close(); !errors.Is(err, ErrDiverged) {
				t.Errorf("close: %v", err)
			}
			if s, err := Open(keeper.cfg); !errors.Is(err, ErrDiverged) || !strings.Contains(err.Error(), "keep this directory") {
				t.Errorf("opened again: %v, %v", s, err)
			}
			s, err := OpenSurvivor(keeper.cfg)
			if err != nil {
				t.Fatalf("the stopped node's data is unusable: %v", err)
			}
			defer s.Close()
			if sh, err := s.Shard(0); err != nil || sh.Last < uint64(20+c.lost) || sh.Last > uint64(30+c.lost) {
				t.Errorf("it keeps %+v, %v", sh, err)
			}
			w.must(0, "still=there")
		})
	}
}

// TestForkInOneTerm lets nodes with older disks reuse a term, so raft cannot distinguish the two
// histories. Replicas must still be compared, even under little load, and the minority replica must
// stop.
func TestForkInOneTerm(t *testing.T) {
	for _, c := range []struct {
		name        string
		lost, after int // commands the two nodes lose, and commands they commit afterwards
	}{{"longer log", 20, 5}, {"shorter log", 5, 20}} {
		runInVirtualTime(t, c.name, func(t *testing.T) {
			w := newCluster(t, 3, 1, nil)
			put := func(n int, value string) {
				for i := range n {
					w.must(0, fmt.Sprintf("k%d=%s", i, value))
				}
			}
			put(10, "before")
			w.converge(1)
			keeper := w.nodes[3]
			old := map[uint64]*vfs.MemFS{1: w.nodes[1].clone(), 2: w.nodes[2].clone()}
			term := func() uint64 { return w.leader(0).store.Load().Status()[0].Term }
			lead := func(in uint64) {
				for term() < in {
					w.moveLead(0)
				}
			}
			lead(term() + 3) // higher than the others reach on their own
			put(c.lost, "lost")
			w.converge(1)
			same := term()
			w.crashAll()
			for id, fs := range old {
				w.nodes[id].cfg.FS = fs
				w.nodes[id].open(t)
			}
			lead(same)
			if term() != same {
				t.Fatalf("the restored nodes lead in term %d, want %d", term(), same)
			}
			put(c.after, "after")

			keeper.open(t)
			if err := keeper.awaitFatal(t); !errors.Is(err, ErrDiverged) {
				t.Fatalf("the node stopped with %v", err)
			}
			if err := keeper.store.Swap(nil).Close(); !errors.Is(err, ErrDiverged) {
				t.Errorf("close: %v", err)
			}
			if _, err := Open(keeper.cfg); !errors.Is(err, ErrDiverged) || !strings.Contains(err.Error(), "keep this directory") {
				t.Errorf("opened again: %v", err)
			}
			w.must(0, "still=there")
		})
	}
}

// awaitFatal returns the error that stops the node.
func (n *testNode) awaitFatal(t *testing.T) error {
	t.Helper()
	select {
	case err := <-n.fatal:
		return err
	case <-time.After(testTimeout):
		t.Fatalf("node %d did not stop within %v", n.id, testTimeout)
		return nil
	}
}

// moveLead transfers leadership to another node.
func (w *network) moveLead(shard uint32) {
	from := w.leader(shard)
	for _, to := range w.nodes {
		if to != from && to.store.Load() != nil {
			_ = from.store.Load().TransferLeader(w.tb.Context(), shard, to.id) // the resulting leader is checked instead
			return
		}
	}
}
