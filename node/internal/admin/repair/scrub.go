package repair

import (
	"errors"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/raftstore"
)

const (
	scrubBytesPerSecond = 8 << 20
	scrubBurstBytes     = 512 << 10
	scrubDelay          = 5 * time.Second // after a start
	scrubPauseFactor    = 100             // a pause lasts this many times as long as the pass before it
	minScrubPause       = time.Minute
	maxScrubPause       = 24 * time.Hour
)

func (s *Service) scrubLoop() {
	pause := scrubDelay
	if s.r.ID.Incarnation == 1 { // all its files are new
		pause = minScrubPause
	}
	for route.Sleep(s.r.Ctx, pause) {
		began := time.Now()
		s.intact.Store(s.scrub())
		s.passes.Add(1)
		pause = min(max(scrubPauseFactor*time.Since(began), minScrubPause), maxScrubPause)
	}
}

// MayNeedRescue implements [raftstore.Config].MayNeedRescue. Files count as damaged until a scrub has read them.
func (s *State) MayNeedRescue() bool { return !s.intact.Load() || s.Damaged() }

// scrub reads the log, the tables and the journals once, and reports whether all are intact.
func (s *Service) scrub() bool {
	burst := 0
	pace := func(bytes int) error {
		if burst += bytes; burst >= scrubBurstBytes {
			route.Sleep(s.r.Ctx, time.Duration(burst)*time.Second/scrubBytesPerSecond)
			burst = 0
		}
		return s.r.Ctx.Err()
	}
	known := s.Pending()
	err := s.r.Store.Scrub(pace)
	intact := err == nil
	switch {
	case errors.Is(err, raftstore.ErrCorrupt):
		s.Found(err)
	case err != nil && s.r.Ctx.Err() == nil:
		s.log.Warn("the scrub did not finish", "layer", "L5", "error", err)
	case err == nil && known.Old == s.r.ID.RaftID && len(s.r.Others()) < 2:
		s.finish(known) // the damaged file is gone, and so small a cluster cannot have a swap in flight
	}
	for _, shard := range s.r.Store.Shards() {
		journal := s.r.Store.Journal(shard)
		if journal == nil {
			continue
		}
		floor, _ := s.r.Store.JournalFloor(shard)
		err := journal.Read(floor, func(_, _ int64, record []byte) bool { return pace(len(record)) == nil })
		if errors.Is(err, raftstore.ErrCorrupt) {
			s.audit.RepairJournal(shard, err)
			intact = false
		}
	}
	return intact && s.r.Ctx.Err() == nil
}
