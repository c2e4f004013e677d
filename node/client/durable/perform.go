package durable

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/internal/abandon"
)

const watchInterval = time.Second // between the renewals that detect a cancellation

// handlerContext records whether the handler has had access to its stop signal.
type handlerContext struct {
	context.Context
	lease    context.Context // its Err reads the lease clock
	observed atomic.Bool
}

func (c *handlerContext) Done() <-chan struct{} {
	c.observed.Store(true)
	return c.Context.Done()
}

func (c *handlerContext) Err() error {
	c.observed.Store(true)
	_ = c.lease.Err() // ends c.Context if the lease has run out
	return c.Context.Err()
}

// perform confirms and renews the lease, runs the handler and reports its outcome. The end of
// draining stops the handler, and the end of ctx stops the wait for the confirmation.
func (a *Attempt) perform(ctx, draining context.Context, p performer) error {
	c := a.app.client
	s, _, err := c.RunAttempt(ctx, client.Attempt{AgentID: a.AgentID, Lease: a.lease,
		Perform: func(lease context.Context) api.Settlement { return a.supervise(lease, draining, p) }})
	if e := rejection(err); e != nil && s.Verdict == api.VerdictComplete {
		switch e.Status {
		case http.StatusRequestEntityTooLarge:
			err = a.settle(ctx, a.withoutResult("result_too_large", e))
		case http.StatusBadRequest, http.StatusUnprocessableEntity:
			err = a.settle(ctx, a.withoutResult("result_refused", e))
		}
	}
	if e := rejection(err); e != nil && e.Status != http.StatusConflict { // a conflict means cancelled or reassigned
		a.app.log.Warn("the task's outcome was discarded", "layer", "L5", "task", a.ID, "error", err)
	}
	return err
}

func (a *Attempt) settle(ctx context.Context, s api.Settlement) error {
	s.TaskID, s.Epoch = a.ID, a.Epoch
	_, err := persist(ctx, a.app, func(ctx context.Context) (struct{}, error) {
		verdicts, err := a.app.client.Settle(ctx, a.AgentID, []api.Settlement{s})
		if err == nil && verdicts[0].Error != nil {
			err = verdicts[0].Error
		} else if err == nil && verdicts[0].Reason != "" {
			a.app.log.Warn("the result was rejected", "layer", "L6", "task", a.ID, "reason", verdicts[0].Reason)
		}
		return struct{}{}, err
	})
	return err
}

// supervise runs the handler beside its log upload and the check for a cancellation.
func (a *Attempt) supervise(lease, draining context.Context, p performer) api.Settlement {
	if draining.Err() != nil {
		return notStarted("the agent was stopped")
	}
	ctx, stop := context.WithCancelCause(context.WithValue(api.WithCreator(lease, a.lease.TaskID), attemptKey{}, a))
	a.stop = stop
	defer context.AfterFunc(draining, func() { stop(client.ErrStopped) })()
	uploading, stopUpload := context.WithCancel(context.WithoutCancel(ctx))
	closed := make(chan struct{})
	var background sync.WaitGroup
	background.Go(func() { a.uploadLog(uploading, closed) })
	background.Go(func() { a.watch(ctx) })
	defer func() {
		stop(nil)
		close(closed)
		time.AfterFunc(lastUpload, stopUpload)
		background.Wait()
	}()

	outcome := make(chan api.Settlement, 1)
	go a.run(&handlerContext{Context: ctx, lease: lease}, p, outcome)
	select {
	case s := <-outcome:
		return s
	case <-ctx.Done():
	}
	select {
	case s := <-outcome:
		return s
	case <-time.After(abandon.After):
	}
	cause := context.Cause(ctx)
	if a.tracker != nil {
		a.tracker.Add(a.ID, cause)
		defer a.slotsChanged()
		defer a.tracker.Remove()
	}
	if errors.Is(cause, client.ErrStopped) && !a.isEffect() {
		return a.failure(cause, cause)
	}
	// A report would tell the cluster that the effect can no longer happen.
	a.abandoned.Store(true)
	a.slotsChanged()
	return <-outcome
}

// run sends exactly one settlement, even if the handler panics or ends its goroutine.
func (a *Attempt) run(ctx *handlerContext, p performer, outcome chan<- api.Settlement) {
	var s api.Settlement
	defer func() {
		if s.Verdict == "" {
			s = a.failure(fmt.Errorf("panic: %v\n%s", recover(), debug.Stack()), context.Cause(ctx.Context))
		}
		outcome <- s
	}()
	result, err := a.callHandler(ctx, p)
	if r := a.steps.Load(); r != nil && err != nil {
		r.HandlerFailed(ctx.Context, err)
	}
	cause := context.Cause(ctx.Context)
	if err == nil && (ctx.observed.Load() || errors.Is(cause, errHandedOff)) { // it may have returned without doing the work
		err = cause
	}
	if err != nil {
		s = a.failure(err, cause)
	} else {
		s = a.success(result)
	}
}

// watch stops the handler when the cluster refuses a renewal.
func (a *Attempt) watch(ctx context.Context) {
	e := a.app.client.WatchLease(a.app.traced(ctx), a.ID, api.Claim{AgentID: a.AgentID, Epoch: a.Epoch}, watchInterval)
	if e == nil {
		return
	}
	reason := e.Error()
	if e.State == "cancelled" || e.State == "timed_out" {
		reason = "the task is " + e.State
	}
	a.revoked.Store(true)
	a.stop(fmt.Errorf("%w: %s", client.ErrRevoked, reason))
}
