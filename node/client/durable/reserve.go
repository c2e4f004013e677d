package durable

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// A replay must not act on a value that was read under a lock which it has since lost.
//
//   - Each call of Reserve is a block with a name, under which the cluster keeps its reservation between runs.
//   - A block with steps ends with a step of its own. A replay then takes the lock again, unless the cluster finds
//     that it might wait forever.
//   - After an error, such a block keeps the lock for the next attempt, until another operation shows that the
//     handler has dealt with the error.

const (
	reservationTTL = 24 * time.Hour // the maximum for one that ends with its attempt
	maxLockWaiters = 256            // in a process; further tasks return to the queue, or they would leave no room for the holder
	requeueDelay   = 5 * time.Second
	replayPoll     = time.Second // how often a replay has the cluster check the holders
	endStepPrefix  = "!unlock:"
)

var (
	errReserved = errors.New("it waits for a reservation")
	lockWaiters atomic.Int32
)

// locks is the state of an attempt's reservations.
type locks struct {
	acquiring atomic.Int32

	mu     sync.Mutex // held while failed is released
	failed []*block
}

// block is one call of Reserve.
type block struct {
	name     string // empty: the reservation ends with the attempt
	in       *scope
	begun    int  // in.begun at its start
	alone    bool // no other operation was in progress at its start
	finished bool // in an earlier run
	held     api.Reservation
	retaken  string // the ID of the reservation with which a replay passes a finished block
}

// Reserve waits for a named resource, or for files of a repository, and holds them while use runs, also across
// waits, crashes and retries. If use has steps, do all its work in steps: once it has succeeded, a replay does not wait
// for a suspended holder. Reserve sets the request's agent, task, fleet and block. The epoch is a fencing token.
func (a *Attempt) Reserve(ctx context.Context, r api.NewReservation, use func(api.Reservation) error) error {
	r.AgentID, r.TaskID, r.FleetID = a.AgentID, a.ID, a.Fleet
	b := a.claimBlock(ctx, &r)
	r.Block = b.name
	if b.name == "" {
		r.TTLSeconds = cmp.Or(r.TTLSeconds, reservationTTL.Seconds())
	}
	acquire := a.acquire
	if b.finished {
		acquire = a.reacquire
	}
	if err := acquire(ctx, r, b); err != nil {
		return err
	}
	if err := a.useBlock(ctx, b, use); err != nil {
		return err
	}
	if _, certain := b.hasSteps(); !b.finished && (!certain || ctx.Err() != nil) {
		return nil
	}
	_, err := Do(ctx, endStepPrefix+b.name, func(context.Context) (api.Reservation, error) { return b.held, nil }, Identity(nil))
	return err
}

func (a *Attempt) claimBlock(ctx context.Context, q *api.NewReservation) *block {
	if a.lease.StepProtocol < api.StepProtocol3 || a.isEffect() {
		return &block{}
	}
	r, err := runOf(ctx)
	if err != nil { // ctx is not the handler's
		return &block{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	in, prefix := &r.mu.root, ""
	if s, _ := ctx.Value(scopeKey{}).(*scope); s != nil && s.run == r {
		in, prefix = s, s.name+"/"
	}
	identity := append([]string{prefix, q.Name, q.Repository, q.Mode}, slices.Sorted(slices.Values(q.Paths))...)
	digest := fmt.Sprintf("%.6x", sha256.Sum256(stable.Appendf(nil, "%q", identity)))
	if in.blocks == nil {
		in.blocks = map[string]int{}
	}
	in.blocks[digest]++
	b := &block{name: fmt.Sprintf("%s.%d", digest, in.blocks[digest]), in: in, begun: in.begun, alone: in.inner == 0}
	if a.lease.Checkpoint == nil { // otherwise the handler may have skipped blocks
		b.finished = json.Unmarshal(r.mu.steps[prefix+endStepPrefix+b.name].Value, &b.held) == nil
	}
	return b
}

// hasSteps reports whether operations have started during the block, and whether there is no sign that they
// belong to another goroutine.
func (b *block) hasSteps() (possible, certain bool) {
	if b.in == nil {
		return false, false
	}
	b.in.run.mu.Lock()
	defer b.in.run.mu.Unlock()
	possible = b.in.begun > b.begun
	return possible, possible && b.alone && b.in.inner == 0
}

func (a *Attempt) useBlock(ctx context.Context, b *block, use func(api.Reservation) error) error {
	failed := true // also after a panic
	defer func() {
		switch possible, _ := b.hasSteps(); {
		case b.finished && b.retaken == "":
		case failed && possible && !b.finished:
			a.locks.mu.Lock()
			defer a.locks.mu.Unlock()
			a.locks.failed = append(a.locks.failed, b)
		default:
			a.release(ctx, b)
		}
	}()
	err := use(b.held)
	failed = err != nil
	return err
}

func (a *Attempt) awaitsLock() bool { return a != nil && a.locks.acquiring.Load() > 0 }

func (a *Attempt) acquire(ctx context.Context, r api.NewReservation, b *block) (err error) {
	a.locks.acquiring.Add(1)
	defer a.locks.acquiring.Add(-1)
	a.releaseFailed(ctx, b.name)
	c := a.app.client
	b.held, err = persist(ctx, a.app, func(ctx context.Context) (api.Reservation, error) { return c.Reserve(ctx, r, 0) })
	if err != nil || b.held.State == api.ReservationHeld {
		return err
	}
	if a.inTest() { // the test runner resumes the task when the lock is free
		return requeue(ctx, 0)
	}
	_, timed := ctx.Deadline()
	mayRequeue := b.name != "" && !timed && repeatable(a.lease.Guarantee)
	if mayRequeue && lockWaiters.Load() >= maxLockWaiters {
		a.release(ctx, b)
		return requeue(ctx, requeueDelay)
	}
	lockWaiters.Add(1)
	defer lockWaiters.Add(-1)
	a.countWait(1) // the holder may need the slot
	defer a.countWait(-1)
	for id := b.held.ReservationID; b.held.State != api.ReservationHeld; {
		held, err := persist(ctx, a.app, func(ctx context.Context) (api.Reservation, error) { return c.Reservation(ctx, id, longPoll) })
		if err != nil {
			a.release(ctx, b)
			return err
		}
		b.held = held
	}
	return nil
}

// reacquire protects the code between the steps of a finished block.
func (a *Attempt) reacquire(ctx context.Context, r api.NewReservation, b *block) error {
	if a.inTest() {
		return nil
	}
	a.locks.acquiring.Add(1)
	defer a.locks.acquiring.Add(-1)
	a.releaseFailed(ctx, "")
	r.Replay = true
	r.NoWait = false // the block has succeeded, so its replay must not fail
	request := func(wait time.Duration) (api.Reservation, error) {
		return persist(b.in.run.Context, a.app, func(ctx context.Context) (api.Reservation, error) { return a.app.client.Reserve(ctx, r, wait) })
	}
	state, err := request(0)
	if state.State == api.ReservationWaiting {
		a.countWait(1)
		defer a.countWait(-1)
	}
	for err == nil && state.State == api.ReservationWaiting {
		state, err = request(replayPoll)
	}
	if e, ok := errors.AsType[*api.Error](err); ok && (e.Code == "reserved" || e.Code == "circular_wait") {
		return nil
	}
	b.retaken = state.ReservationID
	return err
}

func requeue(ctx context.Context, delay time.Duration) error {
	s, err := begin(ctx, nil)
	if err != nil {
		return err
	}
	defer s.end()
	return s.release(client.Release(errReserved, delay))
}

// releaseFailed releases the failed blocks, except one that is tried again. a may be nil.
func (a *Attempt) releaseFailed(ctx context.Context, retried string) {
	if a == nil {
		return
	}
	a.locks.mu.Lock()
	defer a.locks.mu.Unlock()
	for _, b := range a.locks.failed {
		if b.name != retried {
			a.release(ctx, b)
		}
	}
	a.locks.failed = nil
}

func (a *Attempt) release(ctx context.Context, b *block) {
	if cause := context.Cause(ctx); errors.Is(cause, client.ErrRevoked) || errors.Is(cause, client.ErrStopped) {
		return // it ends with the attempt, or has moved with a handoff
	}
	if b.in != nil && (b.in.run.Context.Err() != nil || b.in.isUnwound()) {
		return // it stays with the task
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	if err := a.app.client.Release(ctx, cmp.Or(b.retaken, b.held.ReservationID), ""); err != nil {
		a.app.log.Warn("the reservation lasts until its task ends", "layer", "L5", "task", a.ID, "error", err)
	}
}
