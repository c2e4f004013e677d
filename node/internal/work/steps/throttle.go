package steps

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/quota"
)

// Bounds of the delay of a parent that waits for its fleet's quota. The delay grows while its steps do not change.
const (
	minQuotaDelay = 100 * time.Millisecond
	maxQuotaDelay = time.Minute
)

// throttled reports whether c saves an error that a budget or rate limit has probably caused.
func (s *Service) throttled(c *task.SaveSteps, asked []api.StepRequest) bool {
	deferrable := func(r api.StepRequest) bool {
		backoff := r.DueAt != nil || r.DueInSeconds != nil
		return r.Error != "" && !r.Permanent && !backoff
	}
	if !slices.ContainsFunc(asked, deferrable) {
		return false
	}
	limit := s.attempts.ThrottleOf(c.Agent, c.ID, c.Epoch)
	if !limit.Explains(s.LedgerMillis()) || limit.UntilMillis == lease.NeverResets {
		return false
	}
	t, err := s.tasks.Task(s.Ctx, c.ID.String(), 0)
	coversTask := (limit.Fleet == "" || limit.Fleet == t.FleetID) && limit.CoversCustomer(t.Customer)
	return err == nil && repeatable(&t) && coversTask
}

// repeatable reports whether a task's attempt may be interrupted and run again.
func repeatable(t *api.Task) bool {
	return !api.ExactlyOnce(t.Guarantee) && t.Guarantee != ledger.BestEffort.String()
}

// deferTask saves the values of a throttled request, and releases its task until the limit resets. It returns the
// holder's error, never nil.
func (s *Service) deferTask(ctx context.Context, c *task.SaveSteps) error {
	limit := s.attempts.ThrottleOf(c.Agent, c.ID, c.Epoch)
	if limit == nil { // the lease has ended meanwhile
		return problem.Stale(c.ID, c.Epoch)
	}
	keepValues(c)
	if len(c.Steps) > 0 {
		if _, err := s.commit(ctx, c.ID, c); err != nil {
			return err
		}
	}
	return s.releaseFor(ctx, c.Claim, limit.UntilMillis-s.LedgerMillis(), limit.Reason, limit.Spent)
}

// keepValues removes all steps but the successful values from c.
func keepValues(c *task.SaveSteps) {
	c.Steps = slices.DeleteFunc(c.Steps, func(n task.NewStep) bool { return n.Kind != task.StepValue || n.Error != "" })
}

// commitOrYield is commitWithChildren with the quota's reserve for children; see [quota.Parent]. If that is full too, it
// releases the task.
func (s *Service) commitOrYield(ctx context.Context, c *task.SaveSteps, asked *api.StepsRequest) (ledger.Outcome, error) {
	if !s.tasks.Quotas.InUse() {
		return s.commitWithChildren(ctx, c, asked)
	}
	var parent quota.Parent
	blocked := func(err error) bool {
		return err != nil && parent.Blocked && problem.From(err).Status == http.StatusTooManyRequests
	}
	requested := slices.Clone(c.Steps)
	o, rejection := s.commitWithChildren(quota.WithParent(ctx, &parent), c, asked)
	if !blocked(rejection) {
		return o, rejection
	}
	saved, err := s.Outline(ctx, c.ID.String())
	if err != nil {
		return o, err
	}
	delay := maxQuotaDelay
	parent = quota.Parent{Childless: true}
	for _, x := range saved {
		delay = min(delay, spec.TimeOf(s.LedgerMillis()).Sub(x.At)/2)
		if x.Kind == api.StepChild && x.State == api.StepOpen && !x.Unreached {
			parent.Childless = false
		}
	}
	if parent.Childless {
		c.Steps = requested
		if o, rejection = s.commitWithChildren(quota.WithParent(ctx, &parent), c, asked); !blocked(rejection) {
			return o, rejection
		}
		if !parent.StoreFull {
			delay = 0
		}
	}
	if t, err := s.tasks.Task(ctx, c.ID.String(), 0); err != nil || !repeatable(&t) {
		return o, rejection
	}
	return o, s.releaseFor(ctx, c.Claim, max(delay, minQuotaDelay).Milliseconds(), problem.From(rejection).Detail, task.SpentLimit{})
}

// releaseFor ends a lease without using an attempt, and returns the holder's error.
func (s *Service) releaseFor(ctx context.Context, c task.Claim, millis int64, reason string, spent task.SpentLimit) error {
	end := &task.EndAttempt{Observed: task.ObservedRelease, DelayMillis: max(millis, 1), Throttled: true,
		Fail: task.Fail{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Node: c.Node, Retryable: true, Error: spec.Abbreviate(reason, maxErrorBytes)}}
	if spent.Budget != "" && s.FormatOf(spec.ControlShard) >= ledger.Format7 {
		end.Cause = cause.BudgetSpent
		end.SpentLimit = spent
	}
	if _, err := s.commit(ctx, c.ID, end); err != nil {
		return err
	}
	s.holds.Drop(c.ID, c.Epoch)
	s.Counters.Settled.WithLabelValues(api.VerdictRelease).Inc()
	e := problem.Stale(c.ID, c.Epoch)
	e.Detail = "task " + c.ID.String() + " was deferred: " + reason
	return e
}
