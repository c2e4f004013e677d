package task

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/shard"
)

// RetryPlan describes what a [Retry] would do to a task's steps, so that a node can refuse an unsafe one.
type RetryPlan struct {
	Retryable   bool
	RollingBack bool           // a rollback of its steps is in progress or has failed
	Children    []shard.TaskID // the children whose failures ended the task
	Pending     []shard.TaskID // the failed children that an earlier retry covers, and that the run has yet to reach
	Attached    []shard.TaskID // the children that are not detached and have not completed
	Awaited     bool           // see [Recovery]

	Failure string   // a failed step that the run has gone past
	Later   []string // the steps that ran after Failure
	Kept    bool     // the task's error does not name Failure, so the retry would keep it
	Unbound string   // an undo step that has run, but whose call is unknown

	Unlocked string // the first step that the retry would keep from a block whose lock is lost

	// Since format 6.
	Final     bool // the task has finished and still has all its steps, so Effects is complete
	Effects   Effects
	NewState  bool // it is a keyed run whose key has another state than it had
	MayRepeat bool // it is a keyed run that has failed instead of making a call that may repeat an effect

	Undoing shard.TaskID `json:",omitzero"` // the child whose rollback its own rollback waits for

	Callback CallbackConflict `json:",omitzero"` // since format 9

	// Standing maps steps to an effect that a retry from them would keep, although Later or Unbound may have undone it.
	Standing map[string]string
}

// RetryPlan returns the plan for a task. It is zero if the task does not exist.
func (t *Tasks) RetryPlan(id shard.TaskID) (p RetryPlan, err error) {
	e, err := t.peekEntry(id)
	if e == nil || err != nil {
		return p, wrapCold(t.shard, err)
	}
	all, err := t.stepRows.all(e)
	if err != nil {
		return p, wrapCold(t.shard, err)
	}
	p.Retryable, p.Awaited = e.retryable(), e.recovery().Awaited
	p.RollingBack = e.undoing() || e.undoFailed()
	p.Final = e.state.Terminal() && e.trimmed() == nil && e.ended != endErased
	if !e.recovery().Undone {
		p.Effects = t.effectsOf(all)
	}
	p.MayRepeat = e.stoppedByGuard() && p.Effects.Named != ""
	if p.NewState, err = t.hasNewState(e, t.now); err != nil {
		return p, wrapCold(t.shard, err)
	}
	reached := reachedChildren(all)
	undo := e.recovery().undo
	for _, s := range all {
		if undo.busy && s.Kind == StepChild && s.Seq == undo.first().seq {
			p.Undoing = s.Child
		}
		if s.unbound {
			p.Unbound = s.Name
		}
		if s.hasChild() && !s.Detached && s.State != StepDone {
			p.Attached = append(p.Attached, s.Child)
		}
		if s.Resume && !reached[s.Child] && e.state != shard.StateCompleted {
			p.Pending = append(p.Pending, s.Child)
		}
	}
	if p.Retryable && e.guarantee != shard.ExactlyOnce {
		w := planRetry(slices.DeleteFunc(slices.Clone(all), (*Step).hidden), e, 0)
		w.addRewoundWork(all)
		p.addFailures(e, w)
		p.Unlocked = w.firstUnlocked(e)
		if t.Format() >= shard.Format9 {
			p.Callback = w.alignCallbacks(false)
		}
	}
	return p, nil
}

func (p *RetryPlan) addFailures(e *entry, w *rewind) {
	for _, s := range w.steps {
		if w.resumed[s] && !s.Child.IsZero() {
			p.Children = append(p.Children, s.Child)
		}
	}
	failure, later := w.passed, w.later
	if len(w.failures) == 0 && w.cause != "" && e.ended == endFailed {
		failure, later = w.lastFailure()
		p.Kept = true
	}
	for _, s := range later {
		decidesRace := s.holdsValue(rawjson.AppendQuoted(nil, failure.Name)) // it only records that the failed step came first
		ran := s.State != StepFailed || len(w.uncaught) > 0 && !s.didNotHappen()
		ran = ran || s.Rewound // its child may have been retried since
		if ran && !s.Undone && !decidesRace {
			p.Failure = failure.Name
			p.Later = append(p.Later, OriginalName(s.Name))
		}
	}
	if len(p.Later) > 0 || p.Unbound != "" {
		p.addStanding(w.steps)
	}
}

func (p *RetryPlan) addStanding(steps []*Step) {
	p.Standing = map[string]string{}
	effect, beforeFailure := "", p.Unbound != ""
	for _, s := range slices.Backward(slices.SortedStableFunc(slices.Values(steps), compareOrder)) {
		if beforeFailure && s.Effect && s.State == StepDone && !s.Undone {
			effect = s.Name
		}
		if effect != "" {
			p.Standing[s.Name] = effect
			p.Standing[callName(s)] = effect
		}
		beforeFailure = beforeFailure || s.Name == p.Failure
	}
}

// lastFailure returns the handler's last failed function or child, and the steps that began after it.
func (w *rewind) lastFailure() (failure *Step, later []*Step) {
	var seen uint32
	for _, s := range w.inner[""] {
		if s.State == StepFailed && !s.Unreached && (s.Kind == StepValue || s.Kind == StepChild) {
			failure = s
		}
		if failure != nil && mapOf(s.Name) == mapOf(failure.Name) {
			seen = s.Seq
		}
	}
	for _, s := range w.inner[""] {
		if failure != nil && w.began(s) >= seen && s.isWork() {
			later = append(later, s)
		}
	}
	return failure, later
}

// planRetry is planRewind by the rules of format 5.
func planRetry(steps []*Step, e *entry, from uint32) *rewind {
	w := newRewind(steps, e, rewindWorkflow)
	if e.state == shard.StateFailed || e.recovery().UndoCause == shard.StateFailed {
		w.cause = "failed: " + e.err
	}
	w.interrupted = w.cause == "" || e.ended == endExpired
	w.sweep("")
	for _, s := range steps {
		w.resumed[s] = e.released(s)
	}
	for _, s := range w.failures {
		w.resumed[s] = true
	}
	if from > 0 {
		w.dropFrom(from)
	}
	for _, s := range steps {
		w.dropped[s] = w.dropped[s] || w.resumed[s]
	}
	if r := e.recovery(); r.UndoCause != 0 || r.sharing.gaveUp {
		w.dropUndone()
	}
	return w
}

// dropFrom replaces the plan with one that starts at the step that a person has chosen.
func (w *rewind) dropFrom(from uint32) {
	w.from = from
	chosen := "\x00"
	for _, s := range w.steps {
		if s.order() == from {
			chosen = callName(s) + "/"
		}
	}
	if w.passed != nil && w.passed.order() < from { // the person keeps that failure
		clear(w.dropped)
		for _, s := range w.failures {
			w.resumed[s] = s.order() >= from
		}
	}
	for _, s := range w.steps {
		if s.order() < from {
			continue
		}
		w.dropped[s] = true
		w.resumed[s] = w.resumed[s] || s.State == StepFailed && strings.HasPrefix(s.Name+"/", chosen)
		w.sweep(s.Name)
	}
}

// dropUndone drops the first step that was undone, and all later ones. A handled failure stays if a child after it
// still stands, because that child may have replaced it.
func (w *rewind) dropUndone() {
	var first, standing uint32
	for _, s := range w.steps {
		switch {
		case s.Unreached, s.Kind == StepUndo && s.Child.IsZero(): // it did not run
		case s.Undone && (first == 0 || s.order() < first):
			first = s.order()
		case !s.Undone && s.Kind == StepChild && s.State == StepDone:
			standing = max(standing, s.order())
		}
	}
	for _, s := range w.steps {
		handled := s.State == StepFailed && s.Seq < standing
		if s.Kind == StepUndo && !s.Detached || first > 0 && s.order() >= first && !handled {
			w.dropped[s] = true
			w.resumed[s] = w.resumed[s] || s.Undone && s.State == StepDone
		}
	}
}

// reachedChildren returns the children that the latest run has called.
func reachedChildren(steps []*Step) map[shard.TaskID]bool {
	reached := map[shard.TaskID]bool{}
	for _, s := range steps {
		if s.hasChild() && !s.Unreached {
			reached[s.Child] = true
		}
	}
	return reached
}

// forgetEarlierRetry clears the marks of an earlier retry that the run has acted on, and those of a rollback.
func (t *Tasks) forgetEarlierRetry(i uint32, e *entry, w *rewind) {
	reached := reachedChildren(w.steps)
	t.stepRows.each(e, func(s *Step) {
		if s.hidden() && (s.Resume || s.Restart) && reached[s.Child] {
			s.Resume, s.Restart = false, false
			t.writeStep(i, e, s)
		}
	})
	for _, s := range w.steps {
		if s.Undone && s.Kind != StepUndo && !w.dropped[s] {
			s.Undone = false
			t.writeStep(i, e, s)
		}
	}
}
