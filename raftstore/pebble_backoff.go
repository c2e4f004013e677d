package raftstore

// Pebble retries a failed compaction at once. An unreadable table or a full disk would therefore keep a core busy until
// the node is repaired. After an error, a compaction keeps its slot in the scheduler for a while, which delays the next.

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const compactionRetryPause = 100 * time.Millisecond

// backoffScheduler wraps the grants of a scheduler that runs one compaction at a time.
type backoffScheduler struct {
	pebble.CompactionScheduler
	failed atomic.Bool // background work has failed since the last pause
}

// Register implements pebble.CompactionScheduler.
func (s *backoffScheduler) Register(goroutines int, db pebble.DBForCompaction) {
	s.CompactionScheduler.Register(goroutines, backoffDB{db, s})
}

// TrySchedule implements pebble.CompactionScheduler.
func (s *backoffScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	granted, grant := s.CompactionScheduler.TrySchedule()
	if !granted {
		return false, nil
	}
	return true, backoffGrant{grant, s}
}

// backoffDB wraps the grants that the scheduler passes to a waiting database.
type backoffDB struct {
	pebble.DBForCompaction
	scheduler *backoffScheduler
}

// Schedule implements pebble.DBForCompaction.
func (d backoffDB) Schedule(grant pebble.CompactionGrantHandle) bool {
	return d.DBForCompaction.Schedule(backoffGrant{grant, d.scheduler})
}

type backoffGrant struct {
	pebble.CompactionGrantHandle
	scheduler *backoffScheduler
}

// Done frees the compaction's slot. Pebble holds no lock during this call.
func (g backoffGrant) Done() {
	if g.scheduler.failed.Swap(false) {
		time.Sleep(compactionRetryPause) // backoff: no event says that the disk works again
	}
	g.CompactionGrantHandle.Done()
}
