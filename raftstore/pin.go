package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

// A backup of several shards must show them at one instant, although their leaders share no clock. So each leader stops
// appending to its log, and resumes only after all have stopped. The ends of the logs then coexisted, and no entry
// before them can depend on one after them, whether through a message, a worker or a client.
//
// Invariants:
//   - A shard resumes by its own clock, whatever happens to the caller. Overlapping pins do not extend a stop.
//   - Safety needs no clock: Resume succeeds only if the log has not grown since Stop, and no other leader was elected.
//   - A stop waits for Machine.Freeze, but not for the disk. The checkpoint is written afterwards.

// checkpointDeferral is how long a new Pin defers routine checkpoints, because Freeze must wait for a running one.
const checkpointDeferral = 5 * time.Second

// ErrPinMissed means that a shard continued before its [Pin] was complete.
var ErrPinMissed = errors.New("raftstore: the shard continued before its state was pinned")

// Pin keeps a shard's state at one log index readable, even after the replica is deposed or dropped. Call Stop on the
// pins of all shards, then Resume on all, then Backup any number of times. Always call Close.
type Pin struct {
	shard   *shard
	unwatch func() bool // detaches the pin from the store's context

	// Owned by the shard's engine. Others may read err after decided is closed.
	index, term uint64    // the end of the log at Stop; 0 before
	deadline    time.Time // of the deferral, and then of the stop
	resumed     bool
	err         error

	quiet   chan struct{} // closed once no checkpoint is being written
	decided chan struct{} // closed once the state is frozen, or err is set
	opened  chan struct{} // closed once the view is open, or never will be

	mu struct {
		sync.Mutex
		view    *snapshotView
		err     error // why there is no view
		readers int
	}
}

// NewPin prepares to pin a shard that this replica leads. It waits up to patience for a running checkpoint, and delays no command.
func (s *Store) NewPin(ctx context.Context, shard uint32, patience time.Duration) (*Pin, error) {
	sh, err := s.running(shard)
	if err == nil {
		_, err = s.ReadIndex(ctx, shard)
	}
	if err != nil {
		return nil, err
	}
	p := &Pin{shard: sh, deadline: time.Now().Add(checkpointDeferral),
		quiet: make(chan struct{}), decided: make(chan struct{}), opened: make(chan struct{})}
	p.unwatch = context.AfterFunc(s.env.ctx, p.release) // an open view would block the store's Close
	sh.mail.call(func() { sh.pins = append(sh.pins, p) })
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_ = p.await(ctx, p.quiet) // the checkpoint can still finish during the stop
	return p, nil
}

// Stop keeps new commands in the queue until Resume, but at most for limit and one tick. It returns the pinned index.
func (p *Pin) Stop(ctx context.Context, limit time.Duration) (uint64, error) {
	s := p.shard
	return callOnShard(ctx, s, func(answer func(uint64, error)) {
		switch {
		case !s.replica.leads():
			answer(0, s.replica.notLeader())
			return
		case p.index != 0:
			answer(0, ErrPinMissed)
			return
		}
		p.deadline = time.Now().Add(limit)
		if i := slices.IndexFunc(s.pins, (*Pin).stopsLog); i >= 0 {
			p.deadline = s.pins[i].deadline
		}
		p.index = s.replica.lastIndex()
		p.term = s.replica.term
		s.advancePins()
		answer(p.index, nil)
	})
}

// Resume ends the stop. It returns nil if the pinned index was the end of the shard's history from Stop until this call.
func (p *Pin) Resume(ctx context.Context) error {
	s, r := p.shard, p.shard.replica
	grown, err := callOnShard(ctx, s, func(answer func(bool, error)) {
		p.resumed = true
		s.advancePins()
		answer(p.index == 0 || r.lastIndex() != p.index, nil)
	})
	if err == nil && !grown {
		err = p.await(ctx, p.decided)
	}
	if err != nil {
		return err
	}
	_, err = callOnShard(ctx, s, func(answer func(struct{}, error)) {
		r.Read(func(_ uint64, err error) { // a deposed leader may not know that the history went on elsewhere
			switch {
			case err != nil:
			case r.term != p.term:
				err = r.notLeader()
			case grown:
				err = ErrPinMissed
			default:
				err = p.err
			}
			answer(struct{}{}, err)
		})
	})
	return err
}

// Backup is like [Store.Backup] for the pinned state. Calls may overlap.
func (p *Pin) Backup(ctx context.Context, w io.Writer) error {
	if err := p.await(ctx, p.opened); err != nil {
		return err
	}
	p.mu.Lock()
	view, err := p.mu.view, p.mu.err
	p.mu.readers++
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.readers--
		p.closeUnusedView()
	}()
	if err == nil {
		env := p.shard.env
		err = view.write(env.limit.writer(ctx, contextWriter{w, ctx, env.ctx}), p.term, journalBase{})
	}
	if err != nil {
		return fmt.Errorf("raftstore: shard %d: backup: %w", p.shard.id, err)
	}
	return nil
}

// Close ends a stop, and frees the pinned files once no Backup reads them. It does not block, and is idempotent.
func (p *Pin) Close() {
	p.unwatch()
	p.release()
}

func (p *Pin) release() {
	p.mu.Lock()
	p.mu.err = ErrStopped
	p.closeUnusedView()
	closeOnce(p.opened)
	p.mu.Unlock()
	p.shard.mail.call(func() {
		p.decide(ErrStopped)
		p.shard.pins = slices.DeleteFunc(p.shard.pins, func(x *Pin) bool { return x == p })
	})
}

// closeUnusedView requires mu.
func (p *Pin) closeUnusedView() {
	if p.mu.err != nil && p.mu.readers == 0 && p.mu.view != nil {
		p.mu.view.close()
		p.mu.view = nil
	}
}

func (p *Pin) await(ctx context.Context, event chan struct{}) error {
	select {
	case <-event:
	case <-ctx.Done():
		return ctx.Err()
	case <-p.shard.done:
	}
	if !isClosed(event) {
		return ErrStopped
	}
	return nil
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// closeOnce closes c unless it is closed. Calls for one channel must not overlap.
func closeOnce(c chan struct{}) {
	if !isClosed(c) {
		close(c)
	}
}

// The rest of this file runs on the shard's engine.

func (p *Pin) decide(err error) {
	if !isClosed(p.decided) {
		p.err = err
		close(p.decided)
	}
}

func (p *Pin) stopsLog() bool {
	finished := p.err != nil || p.resumed && isClosed(p.decided)
	return p.index != 0 && !finished && time.Now().Before(p.deadline)
}

// advance follows the shard's progress. It runs after every Freeze, and between a checkpoint and the next.
func (p *Pin) advance() {
	s := p.shard
	if s.frozen.index == 0 {
		closeOnce(p.quiet)
	}
	switch {
	case p.index == 0 || isClosed(p.opened):
	case s.frozen.index == p.index:
		p.decide(nil)
	case s.frozen.index == 0 && s.log.checkpoint.index == p.index:
		p.decide(nil)
		p.open()
	case s.replica.applied > p.index || s.replica.term != p.term:
		p.decide(ErrPinMissed)
	}
}

func (p *Pin) open() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.err == nil {
		p.mu.view, p.mu.err = p.shard.openView()
	}
	closeOnce(p.opened)
}

// advancePins updates the pins, and stops or resumes the log.
func (s *shard) advancePins() {
	for _, p := range s.pins {
		p.advance()
	}
	stopped := slices.ContainsFunc(s.pins, (*Pin).stopsLog)
	if s.replica.logStopped && !stopped {
		s.mail.signal() // the queued commands need another turn
	}
	s.replica.logStopped = stopped
}

// pinsNeed reports whether a pin needs a checkpoint now, or else needs that none starts.
func (s *shard) pinsNeed() (checkpoint, deferral bool) {
	for _, p := range s.pins {
		switch {
		case isClosed(p.decided):
		case p.index != 0 && p.index == s.replica.applied:
			return true, false
		case time.Now().Before(p.deadline) && !s.stopping:
			deferral = deferral || p.index != 0 || s.checkpointNeed() != NeedNow
		}
	}
	return false, deferral
}
