package raftstore

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// truncatedLog returns a disk whose log lacks trailing bytes that its marks file records as written.
func truncatedLog(t *testing.T, n *testNode, lose int) *vfs.MemFS {
	t.Helper()
	if err := n.store.Load().marks.flush(); err != nil {
		t.Fatal(err)
	}
	fs := n.clone()
	wals := files(t, fs, "/data/log", ".wal")
	name := wals[len(wals)-1]
	content, err := readFile(fs, name)
	if err != nil {
		t.Fatal(err)
	}
	rewrite(t, fs, name, content[:len(bytes.TrimRight(content, "\x00"))-lose])
	return fs
}

func (n *testNode) doubtful(t *testing.T) bool {
	t.Helper()
	d, err := n.store.Load().Diagnose(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	return d.Doubtful
}

// waitsFor checks recovery when only the first node has the last acknowledged writes, the second
// was down, and the third may have lost data. The cluster must wait for the first node. Then no
// write is lost and the third node votes again.
func (w *network) waitsFor(has, away, doubtful *testNode) {
	t := w.tb.(*testing.T)
	t.Helper()
	for _, n := range []*testNode{away, doubtful} {
		if r := n.propose(0, "k0=instead"); r.Err == nil {
			t.Fatal("two nodes made progress without the writes that only the third has")
		}
	}
	has.open(t)
	w.converge(1)
	for i := range 40 {
		if got := doubtful.toy(0).get(fmt.Sprintf("k%d", i)); got != "acknowledged" {
			t.Fatalf("k%d = %q", i, got)
		}
	}
	eventually(t, "it votes again", func() bool { return !doubtful.doubtful(t) })
	has.crash(t)
	w.must(0, "without=the third")
}

// TestLostLogTail starts a node that was down and a node that lost its log tail. Both must wait for the
// third, which holds the only copy of the last acknowledged writes.
func TestLostLogTail(t *testing.T) {
	w := newCluster(t, 3, 1, never)
	put := func(value string) {
		for i := range 40 {
			w.must(0, fmt.Sprintf("k%d=%s", i, value))
		}
	}
	put("before")
	w.converge(1)
	leader := w.leader(0)
	others := make([]*testNode, 0, 2)
	for _, n := range w.nodes {
		if n != leader {
			others = append(others, n)
		}
	}
	away, damaged := others[0], others[1]
	away.crash(t)
	put("acknowledged")
	w.converge(1)
	fs := truncatedLog(t, damaged, 1500)
	for _, n := range []*testNode{leader, damaged} {
		n.crash(t)
	}
	damaged.cfg.FS = fs
	damaged.open(t)
	away.open(t)
	eventually(t, "they know of each other", func() bool { return away.store.Load().Status()[0].Term > termRaise })
	if !damaged.doubtful(t) || away.doubtful(t) {
		t.Error("only the node that lost its log tail should be in recovery mode")
	}
	w.waitsFor(leader, away, damaged)
	damaged.crash(t)
	damaged.open(t)
	w.must(0, "nothing=is left of it")
	if damaged.doubtful(t) {
		t.Error("the node is in recovery mode again after a restart")
	}
}

// TestLostLogTailAllNodes checks that once all nodes have reported, the one with the most complete log
// becomes leader.
func TestLostLogTailAllNodes(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 3} {
		w := newCluster(t, nodes, 2, never)
		for i := range 60 {
			w.must(uint32(i%2), fmt.Sprintf("k%d=%d", i, i))
		}
		w.converge(2)
		disks := map[uint64]*vfs.MemFS{}
		for id, n := range w.nodes {
			disks[id] = truncatedLog(t, n, 200+int(id)*300)
		}
		for _, n := range w.nodes {
			n.crash(t)
		}
		for id, n := range w.nodes {
			n.cfg.FS = disks[id]
			n.cfg.HistoryLost = func(uint32, uint64, uint64) [][]byte { return [][]byte{[]byte("history=lost")} }
			n.open(t)
		}
		w.must(0, "they=go on")
		w.must(1, "they=go on")
		w.converge(2)
		for shard := range uint32(2) {
			if w.nodes[1].toy(shard).get("history") != "lost" {
				t.Errorf("of %d nodes: shard %d did not learn of the loss", nodes, shard)
			}
		}
		for i := range 50 { // the first node lost 500 bytes
			if got := w.nodes[1].toy(uint32(i % 2)).get(fmt.Sprintf("k%d", i)); got != fmt.Sprint(i) {
				t.Fatalf("of %d nodes: k%d = %q", nodes, i, got)
			}
		}
		w.close()
	}
}

// TestLostLogTailSingleNode checks that a single node that lost its log tail opens only when forced.
func TestLostLogTailSingleNode(t *testing.T) {
	l := newLone(t, never)
	l.put(t, 40, 10)
	if err := l.reopen(t, truncatedLog(t, l.testNode, 700)); err == nil || !strings.Contains(err.Error(), "no other node has") {
		t.Fatalf("opened: %v", err)
	}
	fs := truncatedLog(t, l.testNode, 700)
	l.crash(t)
	l.cfg.FS = fs
	rewrite(t, fs, "/data/"+acceptFile, nil)
	l.open(t)
	l.net.must(0, "it=goes on")
	if l.toy(0).get("k1") == "" || l.toy(0).get("k39") != "" {
		t.Error("the test lost nothing, or everything")
	}
	l.crash(t)
	l.open(t)
	l.net.must(0, "it=goes on")
	if err := l.reopen(t, truncatedLog(t, l.testNode, 200)); err == nil {
		t.Error("the operator's acceptance of data loss applied to a second start")
	}
}
