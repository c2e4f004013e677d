package trust

// A completion usually counts as good, and a wrong verdict amends it. Two kinds of completions are no evidence: those
// of a standing's own tasks, and those of an evaluation, whose cases may be chosen to fail.
// Since Format5:
//
//   - A verdict on such a completion adds the result, instead of amending one.
//   - A version is in production from its first live completion or its certificate. From then on, a verdict for an eval
//     set that no certificate of it names leaves no result, good or bad. The time of the answer decides, so that a
//     withdrawal agrees with its verdict.
//   - Before that, a wrong answer in an evaluation is a plain failure. It lowers the rank; see evaluations.go.
//   - A withdrawal removes only a result that its verdict left.

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
)

// afterCertificate reports whether an attempt ended after its version was certified.
func (t *Tallies) afterCertificate(e *ledger.Event, s *standing) bool {
	return t.mu.format >= ledger.Format5 && s.tested != nil && e.Millis >= s.testedAt
}

// liveAt reports whether the version had completed live work by a ledger time.
func (s *standing) liveAt(millis int64) bool {
	for i := range s.holder.Evidence {
		if e := &s.holder.Evidence[i]; e.LiveMillis > 0 && e.LiveMillis <= millis && e.Version == s.version {
			return true
		}
	}
	return false
}

// startsProduction reports whether a good result is its version's first outside an evaluation.
func (t *Tallies) startsProduction(e *ledger.Event, s *standing) bool {
	return t.mu.format >= ledger.Format5 && !e.Evaluation && !s.liveAt(e.Millis)
}

// inExperiment reports whether a task belongs to an evaluation.
func (t *Tallies) inExperiment(e *ledger.Event) bool {
	return e.Evaluation && t.mu.format >= ledger.Format5
}

// otherSet reports whether an event has a verdict on a version in production, for a set that its certificate does not name.
func (t *Tallies) otherSet(e *ledger.Event, s *standing) bool {
	if e.Verdict == nil || e.Verdict.EvalSet == "" || isAdvisory(e.Verdict) {
		return false
	}
	if !t.afterCertificate(e, s) {
		return t.inExperiment(e) && s.liveAt(e.Millis)
	}
	return !slices.ContainsFunc(s.tested, func(r ledger.TestResult) bool { return r.Set == e.Verdict.EvalSet })
}

func isAdvisory(v *ledger.ResultVerdict) bool {
	return strings.HasPrefix(v.EvalSet, ledger.AdvisoryPrefix)
}

// resultOf returns how an event changes a standing's evidence. usual is the result for another submitter's live task.
func (t *Tallies) resultOf(e *ledger.Event, r *record, s *standing, usual ledger.ResultKind) ledger.ResultKind {
	counted := !e.Self && !t.submitted(e.Submitter, r) && !t.inExperiment(e) // the completion itself
	newVerdict := e.Said == ledger.SaidCorrect || e.Said == ledger.SaidWrong
	switch other := t.otherSet(e, s); {
	case other && counted && newVerdict: // the task was not marked as an evaluation
		return ledger.ResultCorrectWithdrawn
	case other:
		return noResult
	case counted:
		return usual
	case e.Verdict == nil || isAdvisory(e.Verdict) || t.mu.format < ledger.Format5:
		return noResult
	case e.Said == ledger.SaidCorrect:
		return ledger.ResultGood
	case e.Said == ledger.SaidWrong && e.Evaluation && !t.afterCertificate(e, s):
		return ledger.ResultBad
	case e.Said == ledger.SaidWrong:
		return ledger.ResultRejected
	}
	return usual
}

// Refresh reloads the evidence if a new certificate has reset an agent's wrong answers, which takes no batch.
func (s *Service) Refresh(agent string) {
	var changed []string
	s.r.Control.View(func(c *ledger.Control) {
		if s.wasReset(c, agent) {
			changed = s.load(c)
		}
	})
	for _, id := range changed {
		s.Changed(id, true)
	}
}

func (t *Tallies) wasReset(c *ledger.Control, agent string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.mu.agents[agent]
	return r != nil && wrongAnswers(r.standing.holder.stored) > wrongAnswers(c.StoredTally(r.standing.holder.Agent))
}

func wrongAnswers(t *ledger.Tally) (weight uint64) {
	if t == nil {
		return 0
	}
	for i := range t.Evidence {
		weight += t.Evidence[i].Wrong
	}
	return weight
}
