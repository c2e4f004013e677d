package sites

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

const (
	// copyStep is the name of a carrier's only step.
	copyStep = "copy"
	// copyRetryDelay is how long a carrier waits after its copy could not be created, as on a full disk.
	copyRetryDelay = 15 * time.Second
	// outageWait is how long a task without a retry policy retries an outage. A child would pass it to its parent sooner.
	outageWait = 30 * time.Minute
	// maxClockSkew is how far the clocks of two clusters may differ before a copy's deadline is shifted.
	maxClockSkew = time.Minute
)

// copyResult returns the result of one item of [end.copyAll]. It releases the carrier after an error that may pass.
func (e *end) copyResult(ctx context.Context, c *api.NewCopy, outcome *api.CopyOutcome, err error) api.LinkResult {
	rejection := problem.FromOrNil(err)
	switch {
	case isInvalid(rejection) && c.Sent:
		return api.LinkResult{Outcome: e.lost()}
	case isInvalid(rejection), rejection != nil && rejection.Code == "retry_needs_choice":
		return api.LinkResult{Outcome: &api.CopyOutcome{State: ledger.StateFailed.String(), Error: fmt.Sprintf("%s has rejected the copy: %v", e.name(), rejection)}}
	case rejection != nil:
		e.settleCarriers(ctx, []api.Held{c.Held}, api.Settlement{Verdict: api.VerdictRelease, Error: rejection.Detail, RetryAfterSeconds: copyRetryDelay.Seconds()})
	}
	return api.LinkResult{Outcome: outcome, Error: rejection}
}

func (e *end) lost() *api.CopyOutcome {
	return &api.CopyOutcome{State: api.CopyLost, Error: "it may have been sent, but " + e.name() + " has no record of it"}
}

// attach fills in the call that gives a carrier its copy. It returns an outcome if no copy may be created.
func (e *end) attach(ctx context.Context, c *api.NewCopy, call *steps.ChildCall) (*api.CopyOutcome, error) {
	if answer, err := e.recallEffect(ctx, c); answer != nil || err != nil {
		return answer, err
	}
	origin, err := e.originOf(ctx, c)
	if err != nil {
		return nil, err
	}
	copied := e.completeCopy(c)
	earlier, err := e.earlierCopy(ctx, c, origin, &copied)
	needsRetry := c.Retried && earlier != nil && isRetryable(earlier)
	needsTime := earlier != nil && hasExpired(earlier) && c.SecondsLeft > 0 && e.hasFormat7()
	late := earlier == nil && copied.Deadline != nil && !copied.Deadline.After(e.r.Cfg.Now())
	switch {
	case err != nil:
		return nil, err
	case c.FindOnly && (earlier == nil || needsRetry), (late || needsTime) && c.Sent:
		return e.lost(), nil
	case late:
		return &api.CopyOutcome{State: ledger.StateTimedOut.String(), Error: "the deadline passed before the task reached " + e.name()}, nil
	case needsTime:
		err = e.renewDeadline(ctx, earlier, c.SecondsLeft)
	case needsRetry:
		err = tasks.RetryCopy(ctx, e.tasks, earlier)
	case earlier != nil && isUnknown(earlier) && c.NotDone == earlier.Epoch:
		_ = e.resolve(ctx, earlier, task.ResolveNotDone.String()) // if this fails, the original becomes unknown again
	}
	if err != nil {
		return nil, err
	}
	if rejection := e.refuseCopy(c); rejection != nil {
		return nil, rejection
	}
	if earlier != nil {
		ctx = tasks.AcceptingChild(ctx, earlier.TaskID)
		copied.Deadline = nil // it may have passed
	}
	if _, err := ledger.ParseTaskID(c.Original); err == nil && e.hasFormat7() {
		ctx = tasks.WithOriginal(ctx, c.Original)
	}
	if err := e.tasks.NoteRead(api.WithCreator(ctx, c.TaskID), c.Classes); err != nil {
		return nil, err
	}
	if e.Approves && !c.Approved { // it became an effect only here; see [Service.ApprovedAtHub]
		caller := api.CallerOf(ctx)
		caller.Name = e.agent + "/unapproved"
		ctx = api.WithCaller(ctx, caller)
	}
	source, err := e.resolveSource(ctx, &c.Task, copied.IdempotencyKey)
	if err != nil {
		return nil, err
	}
	ctx = tasks.WithStatedCustomers(ctx)
	step := api.StepRequest{Name: copyStep, Task: &copied, OutageWaitSeconds: outageWait.Seconds()}
	*call = steps.ChildCall{Parent: c.Held, Step: step, Ctx: tasks.WithCopySource(tasks.WithCopyOrigin(ctx, origin), source)}
	return nil, nil
}

// resolveSource translates the result of the origin's [end.sourceOf] for a copy that gets the given key.
func (e *end) resolveSource(ctx context.Context, sent *api.TaskSpec, key string) (ledger.TaskID, error) {
	topmost, relatedKey, descendant := strings.Cut(sent.CreatorTaskID, "/")
	if shard.PlainKey(key) != sent.IdempotencyKey { // it replaces a failed copy
		relatedKey = sent.IdempotencyKey
	}
	remote := tasks.RemoteSource(topmost, descendant)
	if relatedKey == "" {
		return remote, nil
	}
	relatedKey, err := e.storedKey(ctx, relatedKey, func(t *api.Task) bool { return covers(withVerifiers(e.Inbound), t.Action, t.Target) })
	if err != nil {
		return remote, err
	}
	related, err := tasks.ByKey(ctx, e.tasks, e.fleet, relatedKey)
	if related == nil {
		if isMissing(err) { // the key has outlived its task
			err = nil
		}
		return remote, err
	}
	return ledger.ParseTaskID(related.TaskID)
}

// completeCopy adapts a copy to this cluster's clock, and to the declarations of the workers that may run it.
func (e *end) completeCopy(c *api.NewCopy) api.TaskSpec {
	copied := c.Task
	copied.CreatorTaskID = "" // see resolveSource
	copied.Input = e.escapedIfItFits(copied.Input)
	copied.Context = e.escapedIfItFits(copied.Context)
	copied.Verify = e.escapedIfItFits(copied.Verify)
	if copied.Deadline != nil {
		byOrigin := e.r.Cfg.Now().Add(time.Duration(c.SecondsLeft * float64(time.Second)))
		if byOrigin.Sub(*copied.Deadline).Abs() > maxClockSkew {
			copied.Deadline = &byOrigin
		}
	}
	e.tasks.ApplyDeclaration(e.fleet, &copied)
	limit := copied.Limit // a pool's limits count only its own tasks
	for _, pool := range e.pools() {
		e.tasks.ApplyDeclaration(pool, &copied)
	}
	copied.Limit = limit
	if api.ExactlyOnce(copied.Guarantee) && len(copied.Verify) == 0 { // the original has the verifier or the rollback
		copied.Verify, _ = json.Marshal(api.Hook{Person: task.AnyVerifier}) // cannot fail
	}
	return copied
}

// earlierCopy scopes the key of task, and returns the copy that an earlier carrier has created, or nil. It looks only if
// the answer matters. Otherwise the step finds that copy. If a retry cannot revive the task that has the key,
// it gives the copy the next free one.
func (e *end) earlierCopy(ctx context.Context, c *api.NewCopy, origin shard.CopyOrigin, task *api.TaskSpec) (*api.Task, error) {
	key, err := e.storedKey(ctx, task.IdempotencyKey, func(t *api.Task) bool { return isCopyOf(t, task) })
	if err != nil {
		return nil, err
	}
	answerMatters := c.Retried || c.FindOnly || c.NotDone != 0 || task.Deadline != nil
	for round, next := 2, key; ; round++ {
		task.IdempotencyKey, err = e.claimKey(ctx, c, origin, task, next)
		isSuperseded := task.IdempotencyKey != next // the step would not accept that copy under another key
		if err != nil || key == "" || !answerMatters && !isSuperseded {
			return nil, err
		}
		t, err := tasks.ByKey(ctx, e.tasks, e.fleet, task.IdempotencyKey)
		if t == nil {
			return nil, err
		}
		if !isCopyOf(t, task) {
			return nil, nil // the step reports the conflict
		}
		if !c.Retried || !hasFailed(t) || isRetryable(t) {
			return t, nil
		}
		next = fmt.Sprintf("%s~%d", key, round)
	}
}

// hasFailed reports whether a task has ended without completing.
func hasFailed(t *api.Task) bool {
	return t.CompletedAt != nil && t.State != ledger.StateCompleted.String()
}

func isRetryable(t *api.Task) bool {
	undoneEffect := t.State == ledger.StateRolledBack.String() && t.UndoCause == ""
	return hasFailed(t) && !undoneEffect && !t.Evicted && !t.Erased && !t.Pruned
}
