package webhook

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	saveInterval   = 250 * time.Millisecond // between saves while attempts are in progress
	cursorInterval = time.Minute            // between saves if no record matches
)

// progress is what a sender has not saved in the ledger yet.
type progress struct {
	since      time.Time // of the oldest unsaved change; zero if there is none
	done       []uint64  // stored events that have finished
	dead, lost []control.Undelivered
	skipped    uint64 // records that could not be read
	disable    bool

	savedSeq          uint64
	savedAt, polledAt time.Time
}

func (p *progress) touch() {
	if p.since.IsZero() {
		p.since = time.Now()
	}
}

// wait returns the time until the changes must be saved.
func (p *progress) wait() time.Duration {
	if p.since.IsZero() {
		return pollInterval
	}
	return saveInterval - time.Since(p.since)
}

// storesEvents reports whether the ledger can store undelivered events.
func (n *Service) storesEvents() bool { return n.FormatOf(spec.ControlShard) >= ledger.Format3 }

// load reads the state that the previous sender saved. It returns false if the webhook was deleted.
func (s *sender) load() (known bool) {
	// The cursor is read first, so that every undelivered event before it has a row.
	cursor, known := s.cursorOf(s.outlet.Name, s.shard)
	s.read = audit.Position{Seq: cursor.Seq, Offset: cursor.Offset, Hash: cursor.Hash}
	s.progress.savedSeq, s.progress.savedAt = cursor.Seq, time.Now()
	s.adopt(s.requested())
	return known
}

// requested returns what others have changed: the events to deliver that the sender does not have, or has from
// an earlier round, and whether the webhook is disabled.
func (s *sender) requested() (rows []control.Undelivered, disabled bool) {
	rounds := make(map[uint64]uint64, len(s.pending))
	for _, e := range s.pending {
		rounds[e.Seq] = e.Round
	}
	s.Control.View(func(c *control.Control) {
		x, ok := c.Outlet(s.outlet.Name)
		disabled = ok && x.Disabled()
		for _, row := range c.UndeliveredIn(s.outlet.Name, s.shard) {
			if round, has := rounds[row.Seq]; !row.Dead && row.Seq <= s.read.Seq && (!has || round < row.Round) {
				rows = append(rows, *row)
			}
		}
	})
	return rows, disabled
}

func (s *sender) adopt(rows []control.Undelivered, disabled bool) {
	s.disabled = disabled
	have := make(map[uint64]*event, len(s.pending))
	for _, e := range s.pending {
		have[e.Seq] = e
	}
	for _, row := range rows {
		if e := have[row.Seq]; e != nil {
			e.Round, e.Tries, e.Millis, e.NextMillis, e.poison = row.Round, 0, 0, 0, false
		} else {
			s.add(&event{Undelivered: row, stored: true, accepted: s.accepted})
		}
		s.resumeAt = 0     // a redelivery is due at once
		s.progress.touch() // the cursor describes the oldest failure
	}
}

// sync saves the progress if that is due, and picks up redelivery requests. It returns false if the sender must stop.
func (s *sender) sync(ctx context.Context) bool {
	p := &s.progress
	poll := time.Since(p.polledAt) >= pollInterval
	due := !p.since.IsZero() && (poll || p.disable || len(s.pending) == 0 || p.wait() <= 0)
	if (due || s.read.Seq != p.savedSeq && time.Since(p.savedAt) > cursorInterval) && !s.save(ctx) {
		return false
	}
	if !poll {
		return true
	}
	p.polledAt = time.Now()
	// The local replica may not have the sender's own saves yet. It would then return events that have finished.
	if rows, disabled := s.requested(); (len(rows) > 0 || disabled != s.disabled) && s.WaitCaughtUp(ctx, spec.ControlShard) == nil {
		s.adopt(s.requested())
	}
	return true
}

// save stores the cursor, and the undelivered events before it, in one command.
func (s *sender) save(ctx context.Context) bool {
	p := &s.progress
	cursor := control.Sent{Shard: s.shard, Seq: s.read.Seq, Offset: s.read.Offset, Hash: s.read.Hash, Lost: p.skipped}
	for _, e := range s.pending {
		if e.Tries > 0 && (cursor.Tries == 0 || e.Millis < cursor.Millis) {
			cursor.Tries, cursor.Millis, cursor.Why = e.Tries, e.Millis, e.Why
		}
	}
	var ok bool
	if s.storesEvents() {
		ok = s.commit(ctx, s.command(cursor))
	} else {
		ok = s.saveCursorOnly(ctx, cursor)
	}
	*p = progress{savedSeq: s.read.Seq, savedAt: time.Now(), polledAt: p.polledAt}
	return ok
}

func (s *sender) command(cursor control.Sent) *control.OutletProgress {
	p := &s.progress
	c := &control.OutletProgress{Name: s.outlet.Name, Sent: cursor, Put: slices.Concat(p.dead, p.lost), Done: p.done}
	for _, e := range p.lost { // the ledger counts only events that have a row
		c.Lost = append(c.Lost, e.Seq)
	}
	if p.disable {
		c.Sent.Mark = control.OutletDisabled
	}
	for _, e := range s.pending {
		if e.changed || !e.stored {
			c.Put, e.changed, e.stored = append(c.Put, e.Undelivered), false, true
			e.record = nil // it may wait for long, and its task may be erased meanwhile
		}
	}
	return c
}

// saveCursorOnly saves progress before ledger format 3. The cursor stays before the oldest pending event, and dead
// letters count as lost.
func (s *sender) saveCursorOnly(ctx context.Context, cursor control.Sent) bool {
	if len(s.pending) > 0 {
		p := positionBefore(&s.pending[0].Undelivered)
		cursor.Seq, cursor.Offset, cursor.Hash = p.Seq, p.Offset, p.Hash
	}
	stored, _ := s.cursorOf(s.outlet.Name, s.shard)
	s.lostTotal = max(s.lostTotal, stored.Lost) + cursor.Lost + uint64(len(s.progress.dead)+len(s.progress.lost))
	cursor.Lost = s.lostTotal
	return s.saveCursor(ctx, s.outlet.Name, cursor)
}
