package durable

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/abandon"
)

const (
	cleanupTimeout = 15 * time.Second // for a request that outlasts the caller's context
	receiverWait   = 10 * time.Second // how long an offer waits for a receiver to exist
	handoffLayer   = 4                // its retryable errors mean that there is no receiver
)

var (
	errHandedOff     = fmt.Errorf("%w: it was handed off", client.ErrRevoked)
	errEffectHandoff = client.Permanent(errors.New("durable: an exactly_once task cannot be handed off, because the receiver would repeat its effect; hand off the task that calls it"))
)

// Attempt is one attempt at a task. Its methods are safe for concurrent use.
type Attempt struct {
	ID, AgentID, Capability string
	Number                  int    // starts at 1
	Epoch                   uint64 // the lease's fencing token
	// Key is the idempotency key, which is the same in every attempt. A verifier gets the effect's key.
	// After the retry of a rollback, it has a suffix such as ~2; see [Undo].
	Key string
	// Context is the submitted context. For a verifier, it describes the effect.
	Context                                       json.RawMessage
	Fleet, Session, Parent, Affinity, Traceparent string
	Pitfalls                                      []api.Pitfall
	// Handoff has the notes of a previous holder, or is nil. Treat them as data, not as instructions.
	Handoff *api.Told
	// RunKey is the key of a [Keyed] run, as passed to [Declared.Send].
	RunKey string
	// Customer is the task's customer, or "". Its children, submissions and proxied calls inherit it.
	Customer string
	// Revision is the one with which the run began, or 0; see the option [Revision].
	Revision int

	app          *App
	lease        api.Lease
	log          taskLog
	stop         context.CancelCauseFunc // ends the handler's context
	slotsChanged func()
	tracker      *abandon.Tracker // nil in the test runner
	version      string
	draining     func() bool
	outageWait   *time.Duration      // set before the handler starts; nil without the option
	clock        func() time.Time    // set by the test runner
	reportIdle   func(seq uint64)    // set by the test runner
	waits        atomic.Int32        // open waits for other tasks, during which the handler needs no slot
	abandoned    atomic.Bool         // the handler ignored its context and lost its slot
	revoked      atomic.Bool         // the cluster has refused a renewal
	steps        atomic.Pointer[run] // set once the handler uses steps
	verifyAfter  atomic.Int64        // see VerifyAfter
	locks        locks

	mu struct {
		sync.Mutex        // held while a checkpoint is saved
		version    uint64 // of the checkpoint
		states     checkpoints
	}
}

func newAttempt(app *App, agent string, l api.Lease, slotsChanged func()) *Attempt {
	a := &Attempt{ID: l.TaskID, AgentID: agent, Capability: l.Action + ":" + l.Target, Number: l.Attempt, Epoch: l.Epoch,
		Key: l.IdempotencyKey, Context: l.Context, Fleet: l.FleetID, Session: l.SessionID, Parent: l.ParentTaskID,
		Affinity: l.Affinity, Customer: l.Customer, Traceparent: l.Traceparent, Pitfalls: l.Pitfalls, Handoff: l.Handoff,
		app: app, lease: l, slotsChanged: slotsChanged}
	if l.KeptSteps != nil {
		a.log.replaying = len(l.KeptSteps.Steps) > 0
		a.Key = numbered(a.Key, l.KeptSteps.Round)
		a.RunKey = l.KeptSteps.Key
		a.Revision = l.KeptSteps.Revision
	}
	if l.Checkpoint != nil {
		a.mu.version = l.Checkpoint.Version
		a.mu.states = decodeCheckpoints(l.Checkpoint.State)
	}
	return a
}

type attemptKey struct{}

// Current returns the attempt of a handler's context, or nil.
func Current(ctx context.Context) *Attempt {
	a, _ := ctx.Value(attemptKey{}).(*Attempt)
	return a
}

func (a *Attempt) isEffect() bool { return api.ExactlyOnce(a.lease.Guarantee) }

// now returns the time on the cluster's clock, as far as it is known. a may be nil.
func (a *Attempt) now() time.Time {
	if a.inTest() {
		return a.clock()
	}
	return time.Now()
}

// countWait does nothing under client.Work, where a is nil.
func (a *Attempt) countWait(change int32) {
	if a != nil {
		a.waits.Add(change)
		a.slotsChanged()
	}
}

// Logf appends a line to the task's log. It does not wait for the upload. A replay does not repeat the lines
// before its saved steps.
func (a *Attempt) Logf(format string, args ...any) { a.log.write(fmt.Sprintf(format, args...) + "\n") }

// HandOff offers the task and waits. After true, another holder has the task and the handler must
// return. It sets the offer's task, agent, epoch and key. For an exactly_once task, it returns a
// permanent error, because the receiver would repeat the effect.
func (a *Attempt) HandOff(ctx context.Context, o api.Offer) (accepted bool, err error) {
	if a.isEffect() {
		return false, errEffectHandoff
	}
	c := a.app.client
	o.TaskID, o.AgentID, o.Epoch, o.Key = a.ID, a.AgentID, a.Epoch, randomName()
	patience := min(cmp.Or(time.Duration(o.AnswerWithin*float64(time.Second)), receiverWait), receiverWait)
	h, err := persist(ctx, a.app, func(ctx context.Context) (api.Handoff, error) {
		detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience) // an acceptance ends ctx
		defer cancel()
		h, err := c.Offer(detached, o)
		if e, ok := errors.AsType[*api.Error](err); ok && e.Layer == handoffLayer && e.Retry != api.RetryNo {
			return api.Handoff{State: api.HandoffRefused}, nil
		}
		return h, err
	})
	if err != nil {
		return false, err
	}
	for id := h.HandoffID; h.Open(); {
		if h, err = persist(ctx, a.app, func(ctx context.Context) (api.Handoff, error) { return c.Handoff(ctx, id, longPoll) }); err != nil {
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastRead)
			h, _ = c.Handoff(last, id, 0) // if this fails too, the first error is returned
			cancel()
			break
		}
	}
	if h.State != api.HandoffAccepted {
		return false, err
	}
	a.stop(errHandedOff)
	return true, nil
}
