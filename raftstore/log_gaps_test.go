package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/quorate/quorate/raftstore/internal/wal"
)

func smallLogFiles(c *Config) { c.LogSegmentBytes, c.CheckpointMinBytes = 8<<10, 1<<20 }

// flipInLog damages the first record that contains text.
func flipInLog(t *testing.T, fs vfs.FS, text string) {
	t.Helper()
	for _, name := range files(t, fs, "/data/log", ".wal") {
		content, _ := readFile(fs, name)
		if at := bytes.Index(content, []byte(text)); at >= 0 {
			flipBit(t, fs, name, int64(at))
			return
		}
	}
	t.Fatalf("the log does not contain %q", text)
}

func (n *testNode) awaitIndependenceOfClosedFiles(t *testing.T) {
	t.Helper()
	s := n.store.Load()
	for i := range s.Status() {
		eventually(t, "a checkpoint covers the closed files", func() bool {
			return !s.logDB.InClosedFile(uint32(i), s.Status()[i].CheckpointIndex+1)
		})
	}
}

func TestOldLogFileDoesNotMatter(t *testing.T) {
	l := newLone(t, smallLogFiles)
	l.put(t, 60, 400)
	l.awaitIndependenceOfClosedFiles(t)
	disk := l.clone()
	names := files(t, disk, "/data/log", ".wal")
	if len(names) < 3 {
		t.Fatalf("log files %v; want at least 3", names)
	}
	for _, name := range names[:len(names)-1] {
		for kind, damage := range map[string]func(vfs.FS){
			"first header": func(fs vfs.FS) { flipBit(t, fs, name, 13) },
			"middle":       func(fs vfs.FS) { flipBit(t, fs, name, 4000) },
			"emptied":      func(fs vfs.FS) { rewrite(t, fs, name, nil) },
			"deleted":      func(fs vfs.FS) { _ = fs.Remove(name) },
		} {
			fs := copyFS(disk)
			damage(fs)
			if err := errors.Join(l.reopen(t, fs), l.reopen(t, fs)); err != nil {
				t.Fatalf("%s, %s: %v", name, kind, err)
			}
			strict, err := wal.Open(wal.Config{FS: fs, Dir: "/data/log", ReadOnly: true})
			if err != nil {
				t.Fatalf("%s, %s: the damage remains: %v", name, kind, err)
			}
			strict.Close()
		}
	}
}

func TestCleanStopLeavesNoEntryThatMatters(t *testing.T) {
	l := newLone(t, never)
	l.put(t, 20, 100)
	if err := l.store.Load().Close(); err != nil {
		t.Fatal(err)
	}
	fs := l.clone()
	flipInLog(t, fs, "k19=")
	if err := l.reopen(t, fs); err != nil {
		t.Fatal(err)
	}
}

func TestNodeWithDamagedOldLogVotesAndUpdatesAFollower(t *testing.T) {
	w := newCluster(t, 3, 1, smallLogFiles)
	damaged, gone, behind := w.nodes[1], w.nodes[2], w.nodes[3]
	behind.crash(t)
	for i := range 60 {
		w.must(0, fmt.Sprintf("k%d=%s", i, strings.Repeat("v", 400)))
	}
	damaged.awaitIndependenceOfClosedFiles(t)
	fs := damaged.clone()
	damaged.crash(t)
	gone.crash(t)
	flipInLog(t, fs, "k3=")
	damaged.cfg.FS = fs
	damaged.open(t)
	behind.open(t)
	w.must(0, "two=suffice")
	eventually(t, "the follower has the entry", func() bool { return behind.toy(0).get("k3") != "" })
}

// The quiet shard's last entry is damaged, and no high-water mark knows of it.
func TestGapCostsOnlyTheShardThatNeedsIt(t *testing.T) {
	for _, fileBytes := range []int64{8 << 10, 1 << 20} {
		w := newCluster(t, 1, 2, func(c *Config) { never(c); c.LogSegmentBytes = fileBytes })
		n := w.nodes[1]
		w.must(0, "kept=1")
		w.must(1, "kept=1")
		oldMarks, _ := readFile(n.clone(), "/data/marks")
		w.must(0, "lost=1")
		for i := range 40 {
			w.must(1, fmt.Sprintf("k%d=%s", i, strings.Repeat("v", 400)))
		}
		cfg := n.cfg
		cfg.FS = n.clone()
		rewrite(t, cfg.FS, "/data/marks", oldMarks)
		flipInLog(t, cfg.FS, "lost=1")
		if _, err := Open(cfg); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("files of %d bytes: Open returned %v; want ErrCorrupt", fileBytes, err)
		}
		var set SurvivorSet
		if set.Add(cfg) == nil {
			t.Error("the survivor reports no damage")
		}
		for shard, lost := range []uint64{1, 0} {
			_, last := n.store.Load().logDB.Bounds(uint32(shard))
			c, err := set.Best(t.Context(), uint32(shard))
			if err != nil || c.Last != last-lost || c.LostEntries != (lost > 0) {
				t.Errorf("files of %d bytes, shard %d: %+v, %v; want %d of %d entries lost", fileBytes, shard, c, err, lost, last)
			}
		}
		set.Close()
		w.close()
	}
}

func TestGapMayHideAReplacedEntryOrAVote(t *testing.T) {
	entry := func(index, term uint64, data string) []*pb.Entry {
		return []*pb.Entry{{Index: &index, Term: &term, Data: []byte(data)}}
	}
	hard := &pb.HardState{Term: new(uint64(3)), Vote: new(uint64(2))}
	set := func(l *shardLog, key string) error {
		var b wal.Batch
		b.Set([]byte(key), nil)
		return l.db.Apply(&b)
	}
	for name, tc := range map[string]struct {
		write    func(*shardLog) error
		harmless bool
	}{
		"last entry replaced": {write: func(l *shardLog) error {
			return errors.Join(l.Append(hard, entry(2, 3, "damaged")), l.db.Summarize())
		}},
		"inner entry replaced": {write: func(l *shardLog) error {
			return errors.Join(l.Append(hard, entry(2, 3, "damaged")), l.Append(nil, entry(3, 3, "")), l.db.Summarize())
		}},
		"value not repeated": {write: func(l *shardLog) error {
			return errors.Join(set(l, "damaged"), l.Append(nil, entry(3, 2, "")))
		}},
		"value repeated": {harmless: true, write: func(l *shardLog) error {
			return errors.Join(set(l, "damaged"), l.Append(hard, entry(3, 2, "")), l.db.Summarize())
		}},
	} {
		cfg := Config{FS: vfs.NewMem(), Dir: "/data", RaftID: 1}.withDefaults()
		d, err := openDisk(cfg, cfg.OnFatal)
		if err != nil || d.bootstrap(1, []uint64{1, 2, 3}) != nil {
			t.Fatal("cannot create the store", err)
		}
		l, _, err := d.readShard(0)
		if err = errors.Join(err, l.Append(&pb.HardState{Term: new(uint64(2))}, entry(2, 2, "")), tc.write(l), d.close()); err != nil {
			t.Fatal(err)
		}
		flipInLog(t, cfg.FS, "damaged")
		if d, err = openDisk(cfg, cfg.OnFatal); err != nil {
			t.Fatal(name, err)
		}
		vote := d.bareLog(0).hard.GetVote()
		if (d.salvaged == nil) != tc.harmless || tc.harmless && vote != 2 {
			t.Errorf("%s: salvaged %v, vote %d; want harmless = %v", name, d.salvaged, vote, tc.harmless)
		}
		d.close()
	}
}

func TestRunningStoreReplacesADamagedLog(t *testing.T) {
	for _, finder := range []string{"scrub", "move"} {
		var repaired atomic.Bool
		w := newCluster(t, 1, 2, func(c *Config) {
			c.LogSegmentBytes, c.LogRetainEntries = 8<<10, 4
			c.OnRepaired = func(string) { repaired.Store(true) }
		})
		n := w.nodes[1]
		s := n.store.Load()
		w.must(0, "quiet=kept")
		flipInLog(t, n.cfg.FS, "quiet=kept")
		eventually(t, "a repair after a "+finder, func() bool {
			if finder == "move" {
				w.must(1, "busy="+strings.Repeat("v", 4000))
			} else if err := s.Scrub(func(int) error { return nil }); err != nil {
				t.Fatal(err)
			}
			return repaired.Load()
		})
		if err := s.logDB.Verify(func(int) error { return nil }); err != nil {
			t.Errorf("%s: %v", finder, err)
		}
		n.crash(t)
		n.open(t)
		w.must(0, "it=serves")
		if got := n.toy(0).get("quiet"); got != "kept" {
			t.Errorf("%s: quiet = %q; want kept", finder, got)
		}
		w.close()
	}
}
