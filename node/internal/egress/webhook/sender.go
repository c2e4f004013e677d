package webhook

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/egress/dial"
)

// Limits of one sender.
const (
	maxSending   = 64      // first attempts in progress; as many retries may be in progress
	maxPending   = 512     // events that were read and are neither delivered nor dead
	batchRecords = 1 << 14 // records scanned at a time
	unreadTries  = 6       // failed reads (about half a minute) before records are skipped
)

// event is an event that a sender has read or loaded.
type event struct {
	control.Undelivered
	record *api.Record // nil if it must be read again
	after  *event      // the previous event of the same task

	sending  bool
	finished bool   // delivered, dead or dropped
	stored   bool   // the ledger has a row for it
	changed  bool   // it differs from its row
	accepted uint64 // sender.accepted at its first failure
	poison   bool   // it failed again after the receiver had accepted another event
}

// blocked reports whether the event must wait for an earlier one. Events without a task are sent in order
// too, but pass one that has failed.
func (e *event) blocked() bool {
	return e.after != nil && !e.after.finished && (e.Task != "" || e.after.Tries == 0)
}

// attempt is the result of sending an event.
type attempt struct {
	event *event
	err   error
}

// sender delivers one shard's events to one webhook. Only the goroutine of runWebhook uses its fields.
type sender struct {
	*Service
	outlet *control.Outlet
	config *webhook
	shard  uint32

	read     audit.Position    // after the last record that was scanned
	pending  []*event          // in the order of delivery
	last     map[string]*event // the newest pending event, by task
	accepted uint64            // number of delivered events
	disabled bool
	unread   uint64 // consecutive failed reads
	readAt   time.Time
	loss     ledger.Loss // the latest one that the cursor was checked against
	sending  int
	resumeAt int64 // ledger time until which the receiver wants no requests

	attempts chan attempt // has room for all attempts in progress
	running  contain.Group
	progress progress

	lostTotal uint64 // see saveCursorOnly
}

// runWebhook delivers a shard's matching audit records to a webhook.
func (n *Service) runWebhook(ctx context.Context, x *control.Outlet, shard uint32) {
	s := &sender{Service: n, outlet: x, config: new(webhook), shard: shard, last: map[string]*event{}, attempts: make(chan attempt, 2*maxSending)}
	if json.Unmarshal(x.About, s.config) != nil || !s.load() {
		return // written by a newer release, or deleted
	}
	ctx, cancel := context.WithCancel(ctx)
	defer s.running.Wait()
	defer cancel()
	timer := time.NewTimer(pollInterval)
	defer timer.Stop()
	for ctx.Err() == nil {
		applied := n.Applied.Next()
		if !s.sync(ctx) {
			return
		}
		more, hasRoom := s.readEvents(ctx)
		wait := min(s.dispatch(ctx), s.progress.wait())
		if more {
			wait = 0
		}
		if !hasRoom {
			applied = nil
		}
		timer.Reset(wait) // at most pollInterval: some records, such as rejections, do not signal Applied
		select {
		case a := <-s.attempts:
			s.collect(ctx, a)
		case <-applied:
		case <-timer.C:
		case <-ctx.Done():
		}
	}
}

func (s *sender) add(e *event) {
	e.after, s.last[e.Task] = s.last[e.Task], e
	s.pending = append(s.pending, e)
}

// room returns the number of new events to read.
func (s *sender) room() int {
	first, redelivered := 0, 0
	for _, e := range s.pending {
		if e.Round > 0 {
			redelivered++
		} else if e.Why == "" && !e.blocked() {
			first++
		}
	}
	free := maxPending - len(s.pending) + min(redelivered, control.MaxDeadLetters) // redelivered events have their own room
	if free <= 0 && s.audit.End(s.shard).Seq > s.read.Seq {
		// During an outage, later events wait in the audit log. Events that fail while others succeed must not hold them up.
		if i := slices.IndexFunc(s.pending, func(e *event) bool { return e.poison && !e.sending && e.Round == 0 }); i >= 0 {
			s.bury(s.pending[i])
			s.compact()
			free++
		}
	}
	return min(maxSending-first, free)
}

// readEvents adds new events from the audit log. The result more is true if the log may have further ones.
func (s *sender) readEvents(ctx context.Context) (more, hasRoom bool) {
	if s.disabled || time.Now().Before(s.readAt) || !s.leaveLostHistory(ctx) {
		return false, false
	}
	room, seen, from := s.room(), 0, s.read.Seq
	if room <= 0 {
		return false, false
	}
	if floor, err := s.audit.Floor(s.shard); err == nil && (s.read.Offset < floor.Offset || from == 0) {
		s.skipTo(floor)
	}
	lost, err := s.audit.After(ctx, s.shard, s.read, func(r *api.Record, next audit.Position) bool {
		if r.Seq != s.read.Seq+1 {
			return false // pruned just now; the next call skips to the floor
		}
		if s.config.wants(s.outlet.Fleet, r) && !s.audit.OfPurgedFleet(&api.Caller{Fleet: s.outlet.Fleet}, audit.Header(r)) {
			s.add(&event{record: r, Undelivered: control.Undelivered{Outlet: s.outlet.Name, EventRef: control.EventRef{Shard: s.shard, Seq: r.Seq},
				Offset: s.read.Offset, Previous: s.read.Hash, Index: r.Index, Verb: r.Verb, Task: r.TaskID, Fleet: r.FleetID}})
			room--
		}
		s.read, seen = next, seen+1
		return room > 0 && seen < batchRecords
	})
	if err == nil || ctx.Err() != nil {
		s.unread = 0
		return lost > 0 || room == 0 || seen == batchRecords, true
	}
	s.Cfg.Logger.Warn("webhook delivery is stalled: cannot read audit records", "layer", "L2", "webhook", s.outlet.Name, "shard", s.shard, "error", err)
	s.unread++
	if s.readAt = time.Now().Add(dial.Pause(s.unread)); s.unread == unreadTries { // a restore may have replaced the journal
		s.skipTo(s.audit.End(s.shard))
		s.unread = 0
	}
	return false, false
}

// leaveLostHistory moves the cursor back if the shard has lost the record that it points to. It reports whether the
// cursor can be used.
func (s *sender) leaveLostHistory(ctx context.Context) bool {
	losses := s.audit.Losses(s.shard)
	if len(losses) == 0 || losses[len(losses)-1] == s.loss {
		return true
	}
	if s.WaitCaughtUp(ctx, s.shard) != nil {
		return false
	}
	at, err := s.audit.Resume(ctx, s.shard, s.read)
	if err == nil {
		s.read, s.loss = at, losses[len(losses)-1]
	}
	return err == nil
}

// skipTo moves the cursor past records that cannot be read, and counts them as lost.
func (s *sender) skipTo(p audit.Position) {
	if p.Seq > s.read.Seq {
		s.Cfg.Logger.Warn("webhook events may be lost: their audit records are gone", "layer", "L2", "webhook", s.outlet.Name, "shard", s.shard, "records", p.Seq-s.read.Seq)
		s.progress.skipped += p.Seq - s.read.Seq
		s.progress.touch()
	}
	s.read = p
}

// dispatch starts the attempts that are due, and returns the time until it should run again.
func (s *sender) dispatch(ctx context.Context) time.Duration {
	wait, now, retries := pollInterval, s.LedgerMillis(), 0
	for _, e := range s.pending {
		if e.sending && e.Why != "" {
			retries++
		}
	}
	for _, e := range s.pending {
		due := max(e.NextMillis, s.resumeAt)
		switch retry := e.Why != ""; {
		case s.disabled || e.sending || e.blocked():
		case due > now:
			wait = min(wait, time.Duration(due-now)*time.Millisecond)
		case retry && retries < maxSending:
			retries++
			s.start(ctx, e)
		case !retry && s.sending-retries < maxSending:
			s.start(ctx, e)
		}
	}
	return wait
}

func (s *sender) start(ctx context.Context, e *event) {
	row, r := e.Undelivered, e.record
	e.sending, e.after, e.record = true, nil, nil
	s.sending++
	s.running.Go(func() {
		s.attempts <- attempt{e, contain.Call(s.Cfg.Logger, "webhook", func() error { return s.send(ctx, &row, r) })}
	})
}

// send makes one attempt. It runs in its own goroutine, and uses only the sender's constant fields.
func (s *sender) send(ctx context.Context, e *control.Undelivered, r *api.Record) error {
	if e.Why != "" {
		release, err := s.slots.acquire(ctx, "retry "+s.outlet.Name, maxRetryRequests)
		if err != nil {
			return err
		}
		defer release()
	}
	if r == nil {
		var err error
		if r, err = s.recordOf(ctx, e); err != nil {
			return err
		}
	}
	if !s.config.wants(s.outlet.Fleet, r) {
		return errUnwanted
	}
	return s.sendEvent(ctx, s.outlet, s.config, r)
}

// collect handles the attempt a and all others that have ended.
func (s *sender) collect(ctx context.Context, a attempt) {
	for ctx.Err() == nil { // a cancelled attempt is not a failure
		s.ended(a.event, a.err)
		if len(s.attempts) == 0 {
			break
		}
		a = <-s.attempts
	}
	s.compact()
}

// compact removes the finished events from the pending ones.
func (s *sender) compact() {
	s.pending = slices.DeleteFunc(s.pending, func(e *event) bool {
		if e.finished && s.last[e.Task] == e {
			delete(s.last, e.Task)
		}
		return e.finished
	})
}

func (s *sender) ended(e *event, err error) {
	e.sending = false
	s.sending--
	s.progress.touch()
	switch {
	case err == nil:
		s.accepted++
		s.attemptsTotal.WithLabelValues("delivered").Inc()
		fallthrough
	case errors.Is(err, errUnwanted):
		if e.finished = true; e.stored {
			s.progress.done = append(s.progress.done, e.Seq)
		}
	case errors.Is(err, errPruned):
		s.Cfg.Logger.Warn("webhook event is lost: its audit record was pruned", "layer", "L2", "webhook", s.outlet.Name, "shard", s.shard, "seq", e.Seq)
		s.progress.lost = append(s.progress.lost, e.Undelivered)
		e.finished = true
	default:
		s.attemptsTotal.WithLabelValues("failed").Inc()
		s.retryLater(e, err)
	}
}

// retryLater schedules the next attempt after a failure, or gives up.
func (s *sender) retryLater(e *event, err error) {
	now := s.LedgerMillis()
	if e.Tries++; e.Tries == 1 {
		e.Millis, e.accepted = now, s.accepted
	}
	b, alone := dial.BackoffIn(err), s.accepted > e.accepted
	e.Why, e.changed, e.poison = short(err), true, alone && !b.Limited
	if b.Shared && !alone {
		s.resumeAt = max(s.resumeAt, now+b.Delay.Milliseconds())
	}
	switch period := s.config.retryPeriod(); {
	case isGone(err) && s.storesEvents():
		s.disabled, s.progress.disable = true, true
	case shouldGiveUp(now-e.Millis, period, e.Tries, err):
		s.bury(e)
	default:
		e.NextMillis = now + retryDelay(e.Tries, period-time.Duration(now-e.Millis)*time.Millisecond, err).Milliseconds()
	}
}

// bury makes an event a dead letter.
func (s *sender) bury(e *event) {
	s.Cfg.Logger.Warn("giving up on a webhook event; see quorate webhook failed", "layer", "L2", "webhook", s.outlet.Name, "shard", s.shard, "seq", e.Seq, "error", e.Why)
	e.Dead, e.NextMillis, e.finished = true, 0, true
	s.progress.dead = append(s.progress.dead, e.Undelivered)
	s.progress.touch()
}
