package raftstore

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestOlderCopy restores an older copy of one node's directory while the cluster is stopped. That
// node starts with a peer that has been down since the copy. The up-to-date third node starts last.
func TestOlderCopy(t *testing.T) {
	w := newCluster(t, 3, 1, nil)
	put := func(value string) {
		for i := range 40 {
			w.must(0, fmt.Sprintf("k%d=%s", i, value))
		}
	}
	put("copied")
	w.converge(1)
	away, old, last := w.nodes[1], w.nodes[2], w.nodes[3]
	directory := old.clone()
	put("noted")
	w.converge(1)
	store := away.store.Load()
	applied := old.store.Load().Status()[0].Applied
	eventually(t, "the one that will be away hears of it", func() bool {
		old.store.Load().reportPositions()
		store.reached.Lock()
		defer store.reached.Unlock()
		return store.reached.of[old.id][0].index >= applied
	})
	if err := store.persistPositions(); err != nil {
		t.Fatal(err)
	}
	away.crash(t)
	put("acknowledged")
	w.converge(1)
	old.crash(t)
	last.crash(t)
	old.cfg.FS = directory

	away.open(t)
	old.open(t)
	eventually(t, "it was told", func() bool { return old.doubtful(t) })
	w.waitsFor(last, away, old)
}

// TestOlderCopyAfterCleanStop stops the absent peer cleanly right after the copy is made, so it has queried
// the other nodes' progress.
func TestOlderCopyAfterCleanStop(t *testing.T) { inVirtualTime(t, testOlderCopyAfterCleanStop) }

func testOlderCopyAfterCleanStop(t *testing.T) {
	w := newCluster(t, 3, 1, nil)
	put := func(value string) {
		for i := range 40 {
			w.must(0, fmt.Sprintf("k%d=%s", i, value))
		}
	}
	put("copied")
	w.converge(1)
	away, old, last := w.nodes[1], w.nodes[2], w.nodes[3]
	store := away.store.Load()
	eventually(t, "the others were heard once", func() bool {
		old.store.Load().reportPositions()
		last.store.Load().reportPositions()
		store.reached.Lock()
		defer store.reached.Unlock()
		return len(store.reached.connected) == 2
	})
	directory := old.clone()
	put("of just now")
	w.converge(1)
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	away.store.Store(nil)
	for _, n := range []*testNode{old, last} {
		n.store.Load().PeerDown(away.id)
	}
	put("acknowledged")
	w.converge(1)
	old.crash(t)
	last.crash(t)
	old.cfg.FS = directory

	away.open(t)
	old.open(t)
	eventually(t, "it was told", func() bool { return old.doubtful(t) })
	w.waitsFor(last, away, old)
}

// TestPeerProgressReports checks that progress reported by peers is validated and stored.
func TestPeerProgressReports(t *testing.T) {
	w := newCluster(t, 1, 1, nil)
	s := w.nodes[1].store.Load()
	tell := func(end logEnd) []byte { return append(appendReach([]byte{tellVersion}, 0, end), make([]byte, 8)...) }
	good := tell(logEnd{2, 9})
	for _, bad := range [][]byte{nil, {1}, good[:len(good)-1], tell(logEnd{0, 9}), tell(logEnd{2, maxIndex})} {
		if err := s.Step(noShard, 2, bad); err == nil || s.reached.of != nil {
			t.Errorf("%x: %v", bad, err)
		}
	}
	if err := s.Step(noShard, 2, good); err != nil || s.reached.of[2][0] != (logEnd{2, 9}) {
		t.Errorf("%v, %v", err, s.reached.of)
	}
	if err := s.persistPositions(); err != nil {
		t.Fatal(err)
	}
	fs := w.nodes[1].cfg.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
	w.nodes[1].crash(t)
	w.nodes[1].cfg.FS = fs
	w.nodes[1].open(t)
	if got := w.nodes[1].store.Load().reached.of[2][0]; got != (logEnd{2, 9}) {
		t.Errorf("after a restart: %v", got)
	}
	if err := w.nodes[1].store.Load().Step(noShard, 2, tell(logEnd{2, 10})); err != nil {
		t.Fatal(err)
	}
	if err := w.nodes[1].store.Swap(nil).Close(); err != nil {
		t.Fatal(err)
	}
	w.nodes[1].open(t)
	if got := w.nodes[1].store.Load().reached.of[2][0]; got != (logEnd{2, 10}) {
		t.Errorf("after a clean stop: %v", got)
	}
}
