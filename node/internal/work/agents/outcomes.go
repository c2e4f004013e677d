package agents

import (
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

var observations = map[string]ledger.Observed{
	api.VerdictFail:    ledger.ObservedFailure,
	api.VerdictUnknown: ledger.ObservedUnknown,
	api.VerdictRelease: ledger.ObservedRelease,
}

// endAttemptCommand converts a settlement that carries no result into a ledger command. All APIs use this
// function, and only the ledger decides whether the task runs again.
func (n *Agents) endAttemptCommand(id ledger.TaskID, s *api.Settlement) (ledger.Command, error) {
	observed, ok := observations[s.Verdict]
	switch {
	case s.Verdict == api.VerdictComplete:
		return nil, problem.ConflictingOutcome("complete cannot be combined with not_done or retry_after_seconds")
	case !ok:
		return nil, problem.UnknownVerdict.Errorf("unknown verdict %q: use complete, fail, unknown or release", s.Verdict)
	case s.NotDone && observed == ledger.ObservedUnknown:
		return nil, problem.ConflictingOutcome("an outcome cannot be both unknown and not_done")
	case s.NoRetry && (observed == ledger.ObservedRelease || s.RetryAfterSeconds != 0):
		return nil, problem.ConflictingOutcome("no_retry cannot be combined with release or retry_after_seconds")
	case !spec.Between(s.RetryAfterSeconds, 0, spec.MaxDelay):
		return nil, problem.Invalid(fmt.Sprintf("retry_after_seconds %g is not between 0 and a year", s.RetryAfterSeconds))
	}
	c := &ledger.EndAttempt{Observed: observed, NotDone: s.NotDone, DelayMillis: int64(s.RetryAfterSeconds * 1000),
		Fail: ledger.Fail{ID: id, Agent: s.AgentID, Epoch: s.Epoch, Result: s.Result, Error: spec.SanitizeText(spec.Tail(s.Error, MaxErrorBytes)), Retryable: !s.NoRetry, Node: n.ID.NodeID}}
	if n.FormatOf(spec.ControlShard) < ledger.Format3 {
		return beforeFormat3(c), nil
	}
	c.Throttled = n.throttleOf(id, s.Epoch) != nil
	return c, nil
}

// beforeFormat3 returns the command closest to c that nodes of an older release can apply.
func beforeFormat3(c *ledger.EndAttempt) ledger.Command {
	if c.Observed == ledger.ObservedRelease || c.DelayMillis > 0 {
		c.Error += " (handled as a failed attempt, because the cluster's upgrade is not finished)"
	}
	if c.NotDone || c.Observed == ledger.ObservedFailure {
		return &c.Fail
	}
	return &ledger.Doubt{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Reason: c.Error, Node: c.Node}
}
