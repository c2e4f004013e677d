package steps

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// earlierCall is a child of a restarted run.
type earlierCall struct {
	childRow
	task api.Task // zero if it was deleted
}

func (c *earlierCall) stands() bool { return c.Effect && !c.Undone && !stopped(&c.task) }

func (c *earlierCall) hasCapability(t *api.TaskSpec) bool {
	return c.task.Action == t.Action && c.task.Target == t.Target
}

// guardRestart fails the run if one of the new children of c, which are at the given indexes, may repeat an effect.
func (s *Service) guardRestart(ctx context.Context, c *task.SaveSteps, asked []api.StepRequest, at []int) error {
	earlier, err := s.earlierCalls(ctx, c)
	if err != nil {
		return err
	}
	for k := range earlier {
		effect := &earlier[k]
		if !effect.stands() {
			continue
		}
		for _, i := range at {
			if !isOtherCall(&asked[i], effect, earlier) {
				return s.failRun(ctx, c.Claim, task.RepeatError(c.ID, task.OriginalName(effect.Name), asked[i].Name))
			}
		}
	}
	return nil
}

// earlierCalls returns the effects that neither the run nor c has reached again, and the run's other children. It
// returns nil if there is no such effect.
func (s *Service) earlierCalls(ctx context.Context, c *task.SaveSteps) ([]earlierCall, error) {
	rows, _, err := s.childrenOf(ctx, c.ID)
	if err != nil {
		return nil, err
	}
	reached := map[ledger.TaskID]bool{}
	for _, row := range rows {
		reached[row.ID] = reached[row.ID] || !row.Unreached
	}
	for i := range c.Steps {
		reached[c.Steps[i].Child] = true
	}
	delete(reached, ledger.TaskID{})
	isPending := func(row childRow) bool { return row.Effect && row.Unreached && !reached[row.ID] }
	if !slices.ContainsFunc(rows, isPending) {
		return nil, nil
	}
	var calls []earlierCall
	for _, row := range rows {
		if row.Effect && !isPending(row) {
			continue
		}
		t, err := s.tasks.Task(spec.WithTombstones(ctx), row.ID.String(), 0)
		if err != nil && !isGone(err) {
			return nil, err
		}
		calls = append(calls, earlierCall{row, t})
	}
	return calls, nil
}

// isOtherCall reports whether the run has made a call in addition to an effect before, so that it is no repetition of
// that effect: a child of a capability that has had no effect, or an effect that has failed while the other was running.
func isOtherCall(call *api.StepRequest, effect *earlierCall, earlier []earlierCall) bool {
	return slices.ContainsFunc(earlier, func(c earlierCall) bool {
		if !c.hasCapability(call.Task) || c.stands() {
			return false
		}
		if !c.Effect {
			return !api.ExactlyOnce(call.Task.Guarantee)
		}
		ended := effect.task.CompletedAt
		wasConcurrent := ended == nil || ended.UnixMilli() > c.ID.Millis()
		return wasConcurrent && task.OriginalName(c.Name) == call.Name
	})
}

// failRun fails a task without a retry. It returns the holder's error, never nil.
func (s *Service) failRun(ctx context.Context, by task.Claim, reason string) error {
	if err := s.commitRunFailure(ctx, by, reason); err != nil {
		return err
	}
	e := problem.Stale(by.ID, by.Epoch)
	e.Detail = "task " + by.ID.String() + " has failed: " + reason
	return e
}

func (s *Service) commitRunFailure(ctx context.Context, by task.Claim, reason string) error {
	if s.FormatOf(spec.ControlShard) >= ledger.Format7 { // a settlement cannot state a cause
		end := &task.EndAttempt{Observed: task.ObservedFailure, Cause: cause.RetryNeedsChoice,
			Fail: task.Fail{ID: by.ID, Agent: by.Agent, Epoch: by.Epoch, Node: by.Node, Error: reason}}
		if _, err := s.commit(ctx, by.ID, end); err != nil {
			return err
		}
		s.holds.Drop(by.ID, by.Epoch)
		s.Counters.Settled.WithLabelValues(api.VerdictFail).Inc()
		return nil
	}
	failure := api.Settlement{TaskID: by.ID.String(), Epoch: by.Epoch, Verdict: api.VerdictFail, Error: reason, NoRetry: true}
	verdicts, err := s.attempts.Settle(ctx, by.Agent, []api.Settlement{failure})
	if err != nil {
		return err
	}
	if e := verdicts[0].Error; e != nil {
		return e
	}
	return nil
}
