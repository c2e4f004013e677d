package raftstore

// Pebble retries a failed compaction of L0 at once, so an unreadable table or a full disk would keep a core busy until
// the node is repaired. A compaction that ends after an error therefore pauses.
//
// The pause must never make Pebble cache a manual compaction, because Pebble panics if its caller then cancels it. Pebble
// caches the compaction for which TrySchedule first finds no slot. It then waits, and picks nothing more until the
// scheduler calls it. The order of the pause and the slot's release therefore depends on the grant:
//
//   - After TrySchedule, Pebble may ask again at any time, so the slot is freed first. The pause then delays the
//     retry that Pebble starts when Done returns.
//   - After Schedule, Pebble still waits, and caches nothing during the pause. Freeing the slot starts the retry, so
//     the pause comes first. Only compactions with a score need that. Pebble does not retry a manual one, whose caller
//     would otherwise wait before each further range.

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const compactionRetryPause = 100 * time.Millisecond

// backoffScheduler wraps the grants of a scheduler that runs one compaction at a time.
type backoffScheduler struct {
	pebble.CompactionScheduler
	failed    atomic.Bool // background work has failed since the last pause
	closing   <-chan struct{}
	endPauses context.CancelFunc
}

func newBackoffScheduler(inner pebble.CompactionScheduler) *backoffScheduler {
	open, cancel := context.WithCancel(context.Background())
	return &backoffScheduler{CompactionScheduler: inner, closing: open.Done(), endPauses: cancel}
}

// Register implements pebble.CompactionScheduler.
func (s *backoffScheduler) Register(goroutines int, db pebble.DBForCompaction) {
	s.CompactionScheduler.Register(goroutines, backoffDB{db, s})
}

// Unregister implements pebble.CompactionScheduler. Pebble calls it first when the database closes.
func (s *backoffScheduler) Unregister() {
	s.CompactionScheduler.Unregister()
	s.endPauses()
}

// TrySchedule implements pebble.CompactionScheduler.
func (s *backoffScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	granted, grant := s.CompactionScheduler.TrySchedule()
	if !granted {
		return false, nil
	}
	return true, backoffGrant{CompactionGrantHandle: grant, scheduler: s}
}

func (s *backoffScheduler) pause() {
	select {
	case <-s.closing:
	case <-time.After(compactionRetryPause): // no event says that the disk works again
	}
}

// backoffDB wraps the grants that the scheduler passes to a waiting database.
type backoffDB struct {
	pebble.DBForCompaction
	scheduler *backoffScheduler
}

// Schedule implements pebble.DBForCompaction.
func (d backoffDB) Schedule(grant pebble.CompactionGrantHandle) bool {
	_, next := d.GetWaitingCompaction()
	return d.DBForCompaction.Schedule(backoffGrant{CompactionGrantHandle: grant, scheduler: d.scheduler, pauseFirst: next.Score > 0})
}

type backoffGrant struct {
	pebble.CompactionGrantHandle
	scheduler  *backoffScheduler
	pauseFirst bool // the slot stays taken during the pause
}

// Done frees the compaction's slot. Pebble holds no lock during this call.
func (g backoffGrant) Done() {
	failed := g.scheduler.failed.Swap(false)
	if failed && g.pauseFirst {
		g.scheduler.pause()
	}
	g.CompactionGrantHandle.Done()
	if failed && !g.pauseFirst {
		g.scheduler.pause()
	}
}
