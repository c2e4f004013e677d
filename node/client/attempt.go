package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Attempt is one attempt at a task that was leased outside [Client.Work], with
// [Client.Lease] or [Client.Declare].
type Attempt struct {
	AgentID string
	Lease   api.Lease
	// Perform does the work and returns the outcome. Its context ends like a [Handler]'s.
	Perform func(ctx context.Context) api.Settlement
	Grace   time.Duration // see [WorkConfig.Grace]
	// ReportTimeout bounds the wait for the settlement's acknowledgement; default none.
	ReportTimeout time.Duration
}

// RunAttempt confirms the lease, calls a.Perform while renewing it, and reports the
// outcome, even after ctx has ended or Perform has panicked. Cancelling ctx is an orderly
// stop that uses no attempt. It returns the settlement, which is zero if Perform was not
// called, and the state that the cluster gave the task, which is empty after a suspension.
func (c *Client) RunAttempt(ctx context.Context, a Attempt) (s api.Settlement, state string, err error) {
	k := new(leaseClock)
	k.init(ctx, time.Now(), seconds(a.Lease.LeaseSeconds), a.Grace)
	k.owner = ownAttempt{&a, c}
	defer k.cancel(nil)
	detached, end := context.WithCancel(context.WithoutCancel(ctx))
	var renewing sync.WaitGroup
	defer renewing.Wait()
	defer end()
	r := renewal{task: a.Lease.TaskID, claim: api.Claim{AgentID: a.AgentID, Epoch: a.Lease.Epoch}, start: true, every: k.every}
	if err := k.confirm(c.renewFunc(r)); err != nil {
		if !errors.Is(err, ErrRevoked) {
			a.ReportTimeout = drainAckTimeout
			_, _ = c.report(detached, a, notStarted(err)) // if this fails too, the lease expires
		}
		return s, "", fmt.Errorf("client: task %s was not started: %w", a.Lease.TaskID, err)
	}
	if limit := seconds(a.Lease.AttemptTimeoutSeconds); limit > 0 {
		k.limit = time.Since(k.origin) + limit
		defer time.AfterFunc(limit, k.check).Stop()
	}
	r.start = false
	if k.usable > 0 {
		renew := c.renewFunc(r)
		k.renewer = renew
		renewing.Go(func() { k.keep(detached, c.renewals.origin, renew) })
	}
	s = api.Settlement{Verdict: api.VerdictUnknown, Error: "the function panicked or ended its goroutine"}
	defer func() {
		cause := k.cause()
		if errors.Is(ctx.Err(), context.Canceled) { // whatever cause the caller gave
			cause = ErrStopped
		}
		interrupt(&s, cause)
		report := k.finishExtension(&s)
		confirmOutage(&s, &a.Lease)
		if k.cancel(nil); report {
			state, err = c.report(detached, a, s)
		}
	}()
	return a.Perform(k), "", nil
}

// report sends a settlement until it is acknowledged or rejected, and returns the task's state.
func (c *Client) report(ctx context.Context, a Attempt, s api.Settlement) (string, error) {
	if a.ReportTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, a.ReportTimeout)
		defer cancel()
	}
	s.TaskID, s.Epoch, s.Error = a.Lease.TaskID, a.Lease.Epoch, tail(s.Error)
	var pause backoff
	for {
		verdicts, err := c.Settle(ctx, a.AgentID, []api.Settlement{s})
		if err == nil {
			if verdicts[0].Error == nil {
				return verdicts[0].State, nil
			}
			err = verdicts[0].Error
		}
		if e, ok := errors.AsType[*api.Error](err); ok && (e.Code == "unknown_field" || e.Code == "unknown_verdict") {
			if legacy, differs := legacySettlement(s); differs {
				s = legacy
				continue
			}
		}
		if !retryable(err) || !pause.again(ctx, err) {
			return "", err
		}
	}
}
