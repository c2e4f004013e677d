package sites

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// A failed copy is a dead letter in both clusters, and either may retry it. A retry at the origin finds the copy by its
// key, so both retries run the same task. A retry at the receiver gets a follower: a carrier with the task epoch 0, which
// takes the copy's result to the failed original. Invariants:
//
//   - The follower is submitted before the retry, so a crash cannot lose it.
//   - It only reads the copy. It has no step, so it can neither create, retry nor cancel one.
//   - The link receives it only with a completed outcome.
//   - A retried copy is kept like a dead letter, so that a late retry of its original still finds it.
//   - A completed copy cannot be purged while its follower is open.

const (
	// retryCommitWait is how long a follower waits for the retry that it announces.
	retryCommitWait = time.Minute
	// The interval at which a follower reads its copy grows with its age.
	minFollowInterval = time.Second
	maxFollowInterval = time.Minute
	// wakeInterval limits the writes that wake a link. A woken link compares again later than this.
	wakeInterval = 2 * time.Second
	// wakeFor is how long a retry changes the digest of a link's poll. A link that was away compares anyway.
	wakeFor = 5 * time.Minute
)

// CanFollow reports whether a task may still complete after it has failed. Nothing else may have acted on the failure.
func CanFollow(t *api.Task) bool {
	awaited := t.CreatedByStep || t.Role != ""
	return !awaited && len(t.Rollback) == 0 && len(t.Gate) == 0
}

// FollowRetry submits the follower of a failed copy that is about to be retried. A removed or replaced device needs none.
func (s *Service) FollowRetry(ctx context.Context, t *api.Task) error {
	for _, x := range *s.byName.Load() {
		if x.Fleet != t.FleetID || s.endOf(x).keyScope() != t.Provenance.KeyScope {
			continue
		}
		ctx = api.WithCreator(api.WithCaller(ctx, api.Caller{Name: AgentOf(x.Name)}), "")
		input, _ := json.Marshal(carrierInput{CarrierInput: api.CarrierInput{TaskID: t.Provenance.Original, Key: t.TaskID}, Follows: true}) // cannot fail
		verdicts, err := s.tasks.Submit(ctx, []api.TaskSpec{{FleetID: x.Fleet, Action: api.CarrierAction, Target: x.Name, Input: input}})
		if err != nil {
			return err
		}
		if verdicts[0].Error != nil {
			return verdicts[0].Error
		}
		return s.wake(ctx, x.Name)
	}
	return nil
}

// UnreportedCopies returns the IDs of the copies that have an open follower in a fleet.
func (s *Service) UnreportedCopies(ctx context.Context, fleet string) (map[string]bool, error) {
	ids := map[string]bool{}
	for _, x := range *s.byName.Load() {
		if x.Fleet != fleet {
			continue
		}
		carriers, err := s.endOf(x).openCarriers(ctx)
		if err != nil {
			return nil, err
		}
		for _, c := range carriers {
			if c.TaskEpoch == 0 {
				ids[c.Key] = true
			}
		}
	}
	return ids, nil
}

// wake makes an idle link compare its carriers.
func (s *Service) wake(ctx context.Context, site string) error {
	x, now := s.local(site), s.r.LedgerMillis()
	if x == nil || now-x.Value.RetriedMillis < wakeInterval.Milliseconds() {
		return nil
	}
	next := *x
	next.Value.RetriedMillis = now
	err := s.put(ctx, &next)
	if e := problem.FromOrNil(err); e != nil && e.Code == "revision_conflict" { // another retry has woken it, or it is connecting
		return nil
	}
	return err
}

// carrierInput is the stored input of a carrier.
type carrierInput struct {
	api.CarrierInput
	Follows bool `json:"follows,omitempty"` // it is a follower; a link may also open a carrier without a task epoch
}

// followedCopy returns the copy that a follower names. A link can submit any carrier, so it checks that claim.
func (e *end) followedCopy(ctx context.Context, in *api.CarrierInput) (api.Task, error) {
	t, err := e.tasks.Task(ctx, in.Key, 0)
	isCopy := t.FleetID == e.fleet && t.Provenance != nil && t.Provenance.Original == in.TaskID
	if err == nil && !isCopy {
		return api.Task{}, problem.NoTask(in.Key)
	}
	return t, err
}

// follow returns a leased follower if its copy has completed. Otherwise it releases or closes it, and returns nil.
func (e *end) follow(ctx context.Context, c *api.LeasedCarrier) *api.LeasedCarrier {
	held := []api.Held{{TaskID: c.CarrierID, Epoch: c.Epoch}}
	id, _ := ledger.ParseTaskID(c.CarrierID) // a node has rendered it
	age := time.Duration(e.r.LedgerMillis()-id.Millis()) * time.Millisecond
	t, err := e.followedCopy(ctx, &c.CarrierInput)
	switch {
	case err != nil && problem.From(err).Retry != api.RetryNo:
	case err != nil, hasFailed(&t) && age.Abs() > retryCommitWait:
		e.close(ctx, held)
		return nil
	case t.State == ledger.StateCompleted.String():
		c.Outcome = &api.CopyOutcome{State: t.State, Result: t.Result, Classes: tasks.DataClassesOf(&t).Sensitive()}
		return c
	}
	wait := min(max(age/2, minFollowInterval), maxFollowInterval)
	e.settleCarriers(ctx, held, api.Settlement{Verdict: api.VerdictRelease, Error: "it follows the retry of " + c.Key, RetryAfterSeconds: wait.Seconds()})
	return nil
}

// completeFailed applies the report of a follower.
func (e *end) completeFailed(ctx context.Context, r *api.CopyReport) error {
	if err := e.r.RequireFormat(ctx, ledger.Format7, "the result of a retried copy"); err != nil {
		return err
	}
	t, err := e.read(ctx, r.TaskID)
	switch {
	case err != nil:
		return err
	case e.runs(t), e.awaits(t):
		return problem.NotThereYet.TaskErrorf(t.TaskID, "task %s has not received the earlier outcome of its copy yet", t.TaskID)
	case !hasFailed(t) || !CanFollow(t): // its next attempt, if it needs one, finds the copy
		return nil
	}
	result := r.Result
	if e.r.CheckJSON("result", result) != nil || e.refuseResult(r) != nil {
		result = json.RawMessage(resultRefused)
	}
	id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
	return e.commit(ctx, id, &task.CompleteFailed{ID: id, Agent: e.agent, Result: result, Classes: r.Classes, Salt: rules.NewSalt()})
}

func (e *end) commit(ctx context.Context, id ledger.TaskID, c ledger.Command) error {
	if _, err := e.r.Commit(ctx, id.Shard(), c, func(o ledger.Outcome) *api.Error { return problem.Refused(o, id) }); err != nil {
		return err
	}
	return nil
}

// hasExpired reports whether its deadline has ended a copy that could continue.
func hasExpired(t *api.Task) bool {
	timedOut := t.State == ledger.StateTimedOut.String() || t.UndoCause == ledger.StateTimedOut.String()
	canContinue := isRetryable(t) && !t.RollbackFailed
	return timedOut && canContinue && t.Deadline != nil && !t.CompletedAt.Before(*t.Deadline)
}

// noteExpiry sets Expired in the outcome of a carrier's step. Only the origin knows whether the task has time left.
func (e *end) noteExpiry(ctx context.Context, step *api.Step, out *api.CopyOutcome) error {
	mayHaveExpired := step.ErrorCode == ledger.StateTimedOut.String() || step.ErrorCode == ledger.StateRolledBack.String()
	if !mayHaveExpired || step.TaskID == "" || !e.hasFormat7() {
		return nil
	}
	t, err := e.tasks.Task(ctx, step.TaskID, 0)
	if err != nil && !isMissing(err) {
		return err
	}
	out.Expired = hasExpired(&t)
	return nil
}

// renewDeadline gives an expired copy the time that its original has left. A new copy would repeat its finished steps.
func (e *end) renewDeadline(ctx context.Context, t *api.Task, secondsLeft float64) error {
	if refusal := e.tasks.RetryRefusal(ctx, t); refusal != nil {
		return refusal
	}
	id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
	return e.commit(ctx, id, &task.RenewDeadline{ID: id, By: e.agent, FromMillis: t.Deadline.UnixMilli(), ToMillis: e.r.LedgerMillis() + int64(secondsLeft*1000)})
}

// news describes the changes besides declarations that end a link's poll, so that it compares at once.
func (e *end) news() (list []string) {
	if x := e.local(e.site); x != nil && e.r.LedgerMillis()-x.Value.RetriedMillis < wakeFor.Milliseconds() {
		list = append(list, fmt.Sprint("retried ", x.Value.RetriedMillis))
	}
	for _, p := range e.fleets.LocalPauses(e.r.Ctx) {
		if p.FleetID == "" || e.fleets.Serves(e.fleet, p.FleetID) {
			list = append(list, p.Subject())
		}
	}
	return list
}
