package trust

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
)

// afterCertificate reports whether an attempt ended after its version was certified.
func (t *Tallies) afterCertificate(e *task.Event, s *standing) bool {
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
func (t *Tallies) startsProduction(e *task.Event, s *standing) bool {
	return t.mu.format >= ledger.Format5 && !e.Evaluation && !s.liveAt(e.Millis)
}

// inExperiment reports whether a task belongs to an evaluation.
func (t *Tallies) inExperiment(e *task.Event) bool {
	return e.Evaluation && t.mu.format >= ledger.Format5
}

// otherSet reports whether an event has a verdict on a version in production, for a set that its certificate does not name.
func (t *Tallies) otherSet(e *task.Event, s *standing) bool {
	if e.Verdict == nil || e.Verdict.EvalSet == "" || isAdvisory(e.Verdict) {
		return false
	}
	if !t.afterCertificate(e, s) {
		return t.inExperiment(e) && s.liveAt(e.Millis)
	}
	return !slices.ContainsFunc(s.tested, func(r control.TestResult) bool { return r.Set == e.Verdict.EvalSet })
}

func isAdvisory(v *task.ResultVerdict) bool {
	return strings.HasPrefix(v.EvalSet, task.AdvisoryPrefix)
}

// resultOf returns how an event changes a standing's evidence. usual is the result for another submitter's live task.
func (t *Tallies) resultOf(e *task.Event, r *record, s *standing, usual control.ResultKind) control.ResultKind {
	counted := !e.Self && !t.submitted(e.Submitter, r) && !t.inExperiment(e) // the completion itself
	newVerdict := e.Said == task.SaidCorrect || e.Said == task.SaidWrong
	switch other := t.otherSet(e, s); {
	case other && counted && newVerdict: // the task was not marked as an evaluation
		return control.ResultCorrectWithdrawn
	case other:
		return noResult
	case counted:
		return usual
	case e.Verdict == nil || isAdvisory(e.Verdict) || t.mu.format < ledger.Format5:
		return noResult
	case e.Said == task.SaidCorrect:
		return control.ResultGood
	case e.Said == task.SaidWrong && e.Evaluation && !t.afterCertificate(e, s):
		return control.ResultBad
	case e.Said == task.SaidWrong:
		return control.ResultRejected
	}
	return usual
}

// Refresh reloads the evidence if a new certificate has reset an agent's wrong answers, which takes no batch.
func (s *Service) Refresh(agent string) {
	var changed []string
	s.r.Control.View(func(c *control.Control) {
		if s.wasReset(c, agent) {
			changed = s.load(c)
		}
	})
	for _, id := range changed {
		s.Changed(id, true)
	}
}

func (t *Tallies) wasReset(c *control.Control, agent string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.mu.agents[agent]
	return r != nil && wrongAnswers(r.standing.holder.stored) > wrongAnswers(c.StoredTally(r.standing.holder.Agent))
}

func wrongAnswers(t *control.Tally) (weight uint64) {
	if t == nil {
		return 0
	}
	for i := range t.Evidence {
		weight += t.Evidence[i].Wrong
	}
	return weight
}
