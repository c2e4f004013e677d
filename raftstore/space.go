package raftstore

import (
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// SpaceLevel grades how close a store is to its limits, Config.DiskBudgetBytes and Config.DiskReserveBytes.
type SpaceLevel uint8

// Space levels, in ascending order of severity.
const (
	SpaceAmple     SpaceLevel = iota
	SpaceTight                // less than Space.MarginBytes remain before SpaceLow; the store reclaims space
	SpaceLow                  // over 7/8 of the budget, or below the reserve; proposals marked New are rejected
	SpaceScarce               // over 15/16 of the budget, or below half of the reserve
	SpaceExhausted            // over the budget, or below a quarter of the reserve and at most exhaustedBytes
)

const (
	marginPart     = 3       // of the space that the store may use
	maxMarginBytes = 1 << 30 // about 20 s of writes at full speed
	exhaustedBytes = 16 << 20
)

// Space is a measurement of a store's disk usage.
type Space struct {
	Level SpaceLevel
	// UsedBytes is the size of the directory. It is 0 if there is no budget and the disk is far from full.
	UsedBytes int64
	// RoomBytes can be written before SpaceLow. It is negative beyond that, and math.MaxInt64 without limits.
	RoomBytes int64
	// MarginBytes is the room below which space is tight.
	MarginBytes int64
	// TrimmedBytes is the size of the journal files that are about to be deleted.
	TrimmedBytes int64
	// Pinned is true while a snapshot or backup is transferred. Deleted data stays on disk meanwhile.
	Pinned bool
}

// Space returns the latest measurement, which is at most a second old. It never blocks.
func (s *Store) Space() Space {
	if p := s.watch.space.Load(); p != nil {
		return *p
	}
	return Space{RoomBytes: math.MaxInt64}
}

func (w *diskWatch) level() SpaceLevel {
	if p := w.space.Load(); p != nil {
		return p.Level
	}
	return SpaceAmple
}

func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// spaceLoop measures the space periodically and after each state checkpoint, so that a fast writer cannot overshoot
// a limit by much. It has its own goroutine because the file system may block.
func (s *Store) spaceLoop() {
	t := s.ticker(spaceInterval)
	defer t.Stop()
	for {
		s.state.updateSpares()
		if s.checkSpace(); s.watch.level() >= SpaceTight || s.state.garbageBytes() >= minGarbageBytes {
			wake(s.watch.due)
		}
		select {
		case <-t.C:
		case <-s.watch.written:
		case <-s.quit:
			return
		}
	}
}

// freeBytes returns the free space of the file system, or -1 if it is unknown.
func (s *Store) freeBytes() int64 {
	usage, err := s.fs.GetDiskUsage(s.cfg.Dir)
	if err != nil {
		return -1
	}
	return int64(min(usage.AvailBytes, 1<<62))
}

func (s *Store) checkSpace() {
	w, reserve, budget := &s.watch, s.cfg.DiskReserveBytes, s.cfg.DiskBudgetBytes
	w.measuring.Lock()
	defer w.measuring.Unlock()
	free, used := s.freeBytes(), int64(0)
	if budget > 0 || reserve > 0 && free >= 0 && free-reserve < 2*maxMarginBytes {
		used = diskBytes(s.fs, s.cfg.Dir)
	}
	if w.free.Store(free); budget > 0 {
		w.used.Store(used)
	}
	space := gradeSpace(used, free, budget, reserve, w.low.Load())
	for _, sh := range s.all() {
		trimmed, pinned := sh.journal.leftover()
		space.TrimmedBytes, space.Pinned = space.TrimmedBytes+trimmed, space.Pinned || pinned
	}
	w.space.Store(&space)
	if low := space.Level >= SpaceLow; low != w.low.Swap(low) {
		if low {
			s.cfg.Logger.Error("raftstore: the disk is almost full; rejecting new work", "layer", "L5", "free_bytes", free, "reserve_bytes", reserve,
				"used_bytes", used, "budget_bytes", budget)
		} else {
			s.cfg.Logger.Info("raftstore: disk space recovered; accepting new work", "layer", "L5", "free_bytes", free)
		}
	}
	s.updateTrouble(time.Now())
}

// BudgetLimits returns the sizes of the directory above which a budget makes space tight and low.
func BudgetLimits(budget int64) (tight, low int64) {
	low = budget - budget/8
	return low - min(low/marginPart, maxMarginBytes), low
}

// gradeSpace compares the usage with the limits. Leaving SpaceLow takes some extra room, so that the level does not flap.
func gradeSpace(used, free, budget, reserve int64, wasLow bool) Space {
	x := Space{UsedBytes: used, RoomBytes: math.MaxInt64}
	limit := func(room, hysteresis int64, scarce, exhausted bool) {
		switch x.RoomBytes = min(x.RoomBytes, room); {
		case exhausted:
			x.Level = SpaceExhausted
		case scarce:
			x.Level = max(x.Level, SpaceScarce)
		case room < 0 || wasLow && room < hysteresis:
			x.Level = max(x.Level, SpaceLow)
		}
	}
	if budget > 0 {
		_, low := BudgetLimits(budget)
		limit(low-used, budget/64, used > budget-budget/16, used > budget)
	}
	if reserve > 0 && free >= 0 {
		limit(free-reserve, reserve/8, free < reserve/2, free < min(reserve/4, exhaustedBytes))
	}
	if x.MarginBytes = maxMarginBytes; used > 0 && x.RoomBytes < marginPart*maxMarginBytes {
		x.MarginBytes = min(max(used+x.RoomBytes, 0)/marginPart, maxMarginBytes)
	}
	if x.RoomBytes < x.MarginBytes {
		x.Level = max(x.Level, SpaceTight)
	}
	return x
}

// diskBytes returns the total size of the files under dir. It skips unreadable files, which may
// have been deleted concurrently.
func diskBytes(fs vfs.FS, dir string) (n int64) {
	names, err := fs.List(dir)
	if err != nil {
		return 0
	}
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		switch info, err := fs.Stat(path); {
		case err != nil, name == SetAsideDir:
		case info.IsDir():
			n += diskBytes(fs, path)
		default:
			n += info.Size()
		}
	}
	return n
}
