package raftstore

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestSpaceLevels(t *testing.T) {
	const m, unknown = 1 << 20, -1
	for _, x := range []struct {
		used, free, budget, reserve int64
		wasLow                      bool
		want                        SpaceLevel
	}{
		{0, unknown, 0, 256 * m, false, SpaceAmple},
		{0, 1 << 40, 0, 256 * m, false, SpaceAmple},
		{590 * m, unknown, 1024 * m, 0, false, SpaceAmple},
		{600 * m, unknown, 1024 * m, 0, false, SpaceTight},
		{890 * m, unknown, 1024 * m, 0, false, SpaceTight},
		{890 * m, unknown, 1024 * m, 0, true, SpaceLow},
		{897 * m, unknown, 1024 * m, 0, false, SpaceLow},
		{961 * m, unknown, 1024 * m, 0, false, SpaceScarce},
		{1025 * m, unknown, 1024 * m, 0, false, SpaceExhausted},
		{150 * m, 150 * m, 1024 * m, 64 * m, false, SpaceAmple},
		{160 * m, 140 * m, 1024 * m, 64 * m, false, SpaceTight},
		{240 * m, 60 * m, 1024 * m, 64 * m, false, SpaceLow},
		{270 * m, 30 * m, 1024 * m, 64 * m, false, SpaceScarce},
		{290 * m, 10 * m, 1024 * m, 64 * m, false, SpaceExhausted},
		{10 * m, 1 << 30, 0, 1 << 50, false, SpaceScarce},
	} {
		if got := gradeSpace(x.used, x.free, x.budget, x.reserve, x.wasLow); got.Level != x.want {
			t.Errorf("%+v: %+v", x, got)
		}
	}
}

// TestCheckpointWaitsForBytes checks that a few small commands cause no state checkpoint and survive a crash, and
// that more bytes cause one.
func TestCheckpointWaitsForBytes(t *testing.T) {
	l := newLone(t, func(c *Config) { c.CheckpointMinBytes = 64 << 10 })
	s := l.store.Load()
	l.put(t, 10, 100)
	until := s.Status()[0].statusTick + 3*uint64(s.cfg.CheckpointInterval/s.cfg.TickInterval)
	eventually(t, "three intervals pass", func() bool { return s.Status()[0].statusTick > until })
	if st := s.Status()[0]; st.CheckpointIndex != bootIndex {
		t.Fatalf("checkpoint at index %d", st.CheckpointIndex)
	}
	if err := l.reopen(t, l.clone()); err != nil {
		t.Fatal(err)
	}
	l.put(t, 10, 8<<10)
	eventually(t, "a checkpoint", func() bool { return s.Status()[0].CheckpointIndex > bootIndex })
}

// TestMarksAreOverwritten checks that a raised mark is durable without a new file, and that a new shard replaces the file.
func TestMarksAreOverwritten(t *testing.T) {
	var created atomic.Int64
	mem := vfs.NewCrashableMem()
	m := newMarks(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.Contains(op.Path, "marks") {
			created.Add(1)
		}
		return nil
	})), "/", 7)
	for i, shard := range []uint32{0, 0, 0, 1, 1} {
		want := mark{2, 7, uint64(10 + i)}
		if err := m.raise(shard, want); err != nil || m.flush() != nil {
			t.Fatal("cannot write the marks", err)
		}
		read, err := readMarks(mem.CrashClone(vfs.CrashCloneCfg{}), "/", 7)
		if err != nil || read.mu.now[shard] != want || created.Load() != int64(shard+1) {
			t.Fatalf("write %d: %d files created, %v", i, created.Load(), err)
		}
	}
}
