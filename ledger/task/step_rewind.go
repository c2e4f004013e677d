package task

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/shard"
)

// A retry must leave a history that one run of the handler could have produced. The ledger does not see the handler's
// data flow, so it assumes that a step was computed from every step that had finished when it began. Invariants, since
// format 4:
//
//   - No step survives one that it may have been computed from.
//   - A failure that the handler went past stays, so that the replay takes the same branch. See failuresToRepeat.
//     Since format 5 it is marked as handled, because the next run may end before it takes that branch again.
//   - Signals and effects are facts about the world. A rewound signal becomes unread, and an effect unreached.

// rewindRules selects the failures that a rewind repeats.
type rewindRules uint8

const (
	rewindFormat4  rewindRules = iota // also for the steps of an effect
	rewindWorkflow                    // a requested retry, since format 5
	rewindUncaught                    // the next attempt
)

// rewind decides which steps of a task run again.
type rewind struct {
	rules       rewindRules
	steps       []*Step            // by Seq
	inner       map[string][]*Step // by the name of the finished step that encloses them; "" for the handler
	cause       string             // the error that ended the task, if it has failed
	uncaught    map[string]bool    // see StepNotes; by mapOf
	from        uint32             // see dropFrom
	interrupted bool               // the handler did not end the task, and may have been handling its last failure
	renewsTries bool               // a function whose own tries are over also runs again

	dropped  map[*Step]bool
	resumed  map[*Step]bool // see Step.Resume
	failures []*Step        // those that run again
	handled  []*Step        // the failures that the run has gone past
	later    []*Step        // the work that began after one of them
	passed   *Step          // the failure before the first of later
}

// newRewind returns a plan that drops nothing yet.
func newRewind(steps []*Step, e *entry, rules rewindRules) *rewind {
	w := &rewind{rules: rules, steps: steps, inner: map[string][]*Step{}, uncaught: map[string]bool{}, dropped: map[*Step]bool{}, resumed: map[*Step]bool{}}
	for _, name := range e.uncaught() {
		w.uncaught[mapOf(name)] = true
	}
	functions := map[string]bool{}
	for _, s := range steps {
		functions[s.Name] = s.Kind == StepValue
	}
	for _, s := range steps {
		outer := parentName(s.Name)
		for outer != "" && !functions[outer] {
			outer = parentName(outer)
		}
		w.inner[outer] = append(w.inner[outer], s)
	}
	return w
}

// released reports whether the task's end has cancelled the child of a step, which has yet to report that.
func (e *entry) released(s *Step) bool {
	return e.state.Terminal() && s.Kind == StepChild && s.State == StepOpen && !s.Detached
}

// stoppedByParent reports whether a child has failed only because its parent had ended.
func (s *Step) stoppedByParent() bool {
	cancelledEffect := s.Effect && s.Code == shard.StateCancelled.String() // it keeps the error of its last attempt
	return cancelledEffect || s.Code == childShared || s.hasCause(cause.ReleasedByParent)
}

// isWork reports whether a step shows that the run has gone on.
func (s *Step) isWork() bool {
	passive := s.Unread || s.Unreached || s.publishes || s.Code == StepWithdrawn
	return !passive && s.Kind != StepUndo && !s.backoff()
}

// planRewind drops the steps that the run reached at change from or later, unless it is 0, and the failures that ended the task.
func (t *Tasks) planRewind(e *entry, from uint32) *rewind {
	steps := mustRead(t.stepRows.visible(e))
	if t.journal.Rules >= shard.Format5 && e.guarantee != shard.ExactlyOnce {
		return planRetry(steps, e, from)
	}
	w := newRewind(steps, e, rewindFormat4)
	for _, s := range steps {
		w.dropped[s] = e.released(s) || from > 0 && s.order() >= from
	}
	if from == 0 && (e.state == shard.StateFailed || e.guarantee == shard.ExactlyOnce) {
		w.cause = cmp.Or(e.err, "failed")
	}
	w.sweep("")
	return w
}

// parentName returns a step's name without its last segment.
func parentName(name string) string { return name[:max(strings.LastIndexByte(name, '/'), 0)] }

// mapOf returns the name of the map that a step is an item of, or else the step's own name.
func mapOf(name string) string {
	if rest := strings.TrimRight(name, "0123456789"); rest != name && strings.HasSuffix(rest, "/") {
		return rest
	}
	return name
}

// began returns the latest change that the handler can have seen when it began a step.
func (w *rewind) began(s *Step) uint32 {
	if s.Kind != StepValue {
		return s.order() - 1
	}
	later := sort.Search(len(w.steps), func(k int) bool { return w.steps[k].Millis > s.OpenMillis || w.steps[k].Seq >= s.First })
	return w.steps[later].Seq - 1
}

// sweep drops failures among the steps of one function, with all that began after the handler had seen them.
func (w *rewind) sweep(function string) {
	list := w.inner[function]
	seen := map[string]uint32{} // a map returns when its last item has finished
	for _, s := range list {
		seen[mapOf(s.Name)] = s.Seq
	}
	cut := uint32(math.MaxUint32)
	var first *Step
	for _, s := range w.failuresToRepeat(function, seen) {
		w.dropped[s] = true
		w.failures = append(w.failures, s)
		if at := seen[mapOf(s.Name)]; at < cut {
			cut = at
			first = s
		}
	}
	for _, s := range list {
		switch {
		case w.began(s) >= cut && !w.uncaught[mapOf(s.Name)]:
			w.dropAll(s)
			if s.isWork() {
				w.later = append(w.later, s)
				w.passed = cmp.Or(w.passed, first)
			}
		case s.backoff() && parentName(s.Name) == function: // the function's tries start again
			w.dropped[s] = true
		case w.dropped[s] && len(w.inner[s.Name]) > 0:
			w.sweep(s.Name)
		}
	}
}

func (w *rewind) dropAll(s *Step) {
	w.dropped[s] = true
	for _, inner := range w.inner[s.Name] {
		w.dropAll(inner)
	}
}

// failuresToRepeat returns the failures that the task's error names, and those after which no surviving step began. In
// format 4, if there are none, the handler may have failed because of its last failure. That one is then repeated, unless it
// has led to a child, a question or a signal.
func (w *rewind) failuresToRepeat(function string, seen map[string]uint32) []*Step {
	var failures []*Step
	var progress, interaction, last uint32
	for _, s := range w.inner[function] {
		switch {
		case w.dropped[s] || !s.isWork():
		case s.State == StepFailed:
			failures, last = append(failures, s), max(last, seen[mapOf(s.Name)])
			if w.rules != rewindFormat4 && (s.hasChild() || len(w.uncaught) > 0) { // it may have taken effect
				interaction = max(interaction, w.began(s))
			}
		case s.Kind == StepChild || s.Kind == StepSignal || s.Kind == StepQuestion:
			interaction = max(interaction, w.began(s))
		default:
			progress = max(progress, w.began(s))
		}
	}
	fatal := slices.DeleteFunc(slices.Clone(failures), func(s *Step) bool {
		passed := s.handled || seen[mapOf(s.Name)] <= max(progress, interaction)
		if passed && w.rules != rewindFormat4 {
			w.handled = append(w.handled, s)
		}
		if w.rules == rewindUncaught {
			mayBeCaught := function == "" && s.Kind != StepChild // a concurrent child may fail after the handler has ended
			retryable := s.Retryable || w.renewsTries && s.Kind == StepValue
			return !retryable || !w.names(function, s) && (passed || mayBeCaught)
		}
		if w.interrupted {
			return passed || !s.stoppedByParent()
		}
		return !w.names(function, s) && passed
	})
	if w.rules != rewindFormat4 || len(fatal) > 0 || w.cause == "" || last <= interaction {
		return fatal
	}
	return slices.DeleteFunc(failures, func(s *Step) bool { return seen[mapOf(s.Name)] < last })
}

// addRewoundWork adds to w.later the children with which an earlier run went past a failure that is now repeated.
// all includes the hidden steps.
func (w *rewind) addRewoundWork(all []*Step) {
	first := slices.IndexFunc(w.failures, func(s *Step) bool { return s.handled })
	if first < 0 {
		return
	}
	reached := reachedChildren(all)
	for _, s := range all {
		pending := s.Rewound && !s.Undone && !reached[s.Child]
		mayStand := s.hasChild() && !s.didNotHappen()
		if pending && mayStand && s.order() > w.failures[first].Seq {
			w.later = append(w.later, s)
			w.passed = cmp.Or(w.passed, w.failures[first])
		}
	}
}

// names reports whether the task's error is due to a failed step of a function. A holder lists only the outermost ones,
// and none if its SDK is older or the handler has copied the text into another error.
func (w *rewind) names(function string, s *Step) bool {
	if function == "" && len(w.uncaught) > 0 {
		return w.uncaught[mapOf(s.Name)]
	}
	return strings.Contains(w.cause, `"`+s.Name+`"`) || strings.Contains(w.cause, "'"+s.Name+"'")
}

// applyRewind removes the dropped steps from a task that is not suspended.
func (t *Tasks) applyRewind(i uint32, e *entry, w *rewind) {
	if t.journal.Rules >= shard.Format9 {
		w.alignCallbacks(false)
	}
	list := slices.DeleteFunc(slices.Clone(w.steps), func(s *Step) bool {
		return !w.dropped[s] || s.Kind == StepSignal && s.State == StepFailed && t.hasLaterSignal(e, s) // signals keep their order
	})
	if slices.ContainsFunc(list, func(s *Step) bool { return s.State == StepDone || s.hasChild() }) {
		e.steps.rewinds++
	}
	if w.rules == rewindWorkflow {
		t.forgetEarlierRetry(i, e, w)
	}
	if w.from > 0 {
		t.forgetRequests(e, w.from)
	}
	for _, s := range w.handled {
		if !s.handled && !w.dropped[s] {
			s.handled = true
			t.writeStep(i, e, s)
		}
	}
	if strings.Contains(w.cause, mismatchCode) && e.recovery().Code == "" { // a mark would tell an older SDK that a proven swap is harmless
		for _, s := range w.steps {
			if s.Mismatched && s.Kind != StepSignal {
				s.Mismatched = false
				e.steps.historyForUpdate().Mismatched--
				t.writeStep(i, e, s)
			}
		}
	}
	for _, s := range list {
		if e.x != nil && s.State != StepOpen && !s.Unread && len(e.x.Saved.State) > 0 && e.x.Saved.Millis > s.Millis {
			e.x.Saved = Saved{}
		}
		switch {
		case s.Kind == StepSignal && s.State == StepDone:
			t.markUnread(i, e, s)
		case s.Kind == StepUndo && !s.Undone: // the work that it covers still stands
			s.Unreached = true
			t.writeStep(i, e, s)
		case s.hasChild():
			s.Resume = w.resumed[s] || s.Resume && s.Unreached
			s.Restart = w.from > 0 && s.order() >= w.from
			t.rewindChild(i, e, s)
		default:
			t.deleteStep(e, s)
		}
	}
	t.discardReplacedCallbacks(e, w)
	t.touch(i, e)
}

func (t *Tasks) rewindChild(i uint32, e *entry, s *Step) {
	t.releaseChild(e, s)
	mayRestart := e.keyed() && e.steps.run.OnNewState == RestartOnNewState // its guard must know the earlier children
	isNeeded := s.Resume || mayRestart
	if !s.Effect && (s.Child.IsZero() || !isNeeded && t.isLeaf(s.Child) && !s.Unreached && t.stepRows.named(e, ClaimName(s.Child)) == nil) {
		t.deleteStep(e, s)
		return
	}
	s.Unreached, s.Rewound = true, true
	e.steps.historyForUpdate().Rewrites++
	switch {
	case !s.Effect || s.Undone:
		t.retire(i, e, s)
	case s.State == StepFailed:
		t.reopenEffect(i, e, s)
	default:
		t.writeStep(i, e, s)
	}
}

// isLeaf reports whether a task of this shard has finished without steps, so that no effect is below it.
func (t *Tasks) isLeaf(id shard.TaskID) bool {
	_, e := t.find(id)
	return e != nil && e.state.Terminal() && !e.hasSteps()
}

// reopenEffect asks for the outcome of a failed effect again, because it may have been retried since.
func (t *Tasks) reopenEffect(i uint32, e *entry, s *Step) {
	t.clearStep(e, s, t.store.payloads.noteEvicted)
	s.Code, s.By, s.First = "", "", e.steps.seq+1 // a late report of the earlier failure must not match
	s.Outage, s.Retryable = false, false
	t.openStep(i, e, s, dueBasis{})
	t.requestChild(e, &Spawn{StepRef: StepRef{e.id, s.Name, s.First}, Child: s.Child}, s.Name, false)
}

// firstChangeOf returns the order of a step, or of the first item of a map with that name. It is 0 if there is none.
func (t *Tasks) firstChangeOf(e *entry, name string) (first uint32) {
	if s := t.stepRows.named(e, name); s != nil && !s.hidden() {
		return s.order()
	}
	if t.journal.Rules >= shard.Format4 {
		t.stepRows.each(e, func(s *Step) {
			if strings.HasPrefix(s.Name, name+"/") && (first == 0 || s.order() < first) {
				first = s.order()
			}
		})
	}
	return first
}

func (t *Tasks) retryFrom(c *RetryFrom) shard.Outcome {
	_, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	from := t.firstChangeOf(e, c.Step)
	if from == 0 {
		return e.rejectStep(shard.Invalid, "from_step: the task has no step %.80q", c.Step)
	}
	return t.retry(&c.Retry, from)
}

// wake ends a suspension early, so that the current code replays the task.
func (t *Tasks) wake(i uint32, e *entry, by string, from uint32) shard.Outcome {
	e.steps.stopWaiting()
	e.notBefore = 0
	t.rec = shard.Record{Verb: shard.VerbRetry, Actor: by}
	t.move(i, e, t.waitingState(e), false)
	if from > 0 {
		t.applyRewind(i, e, t.planRewind(e, from))
	}
	return e.outcome(shard.OK, false)
}

// retryStepsFormat3 deletes the failed steps, the children that the task released when it finished and, unless from is 0,
// the steps that were created by that change or later. Sent signals and effects stay.
func (t *Tasks) retryStepsFormat3(i uint32, e *entry, from uint32) {
	if from > 0 {
		e.steps.rewinds++
	}
	t.stepRows.each(e, func(s *Step) {
		switch effect := s.Effect && (s.State == StepOpen || !s.Child.IsZero()); {
		case s.Kind == StepSignal && s.State == StepDone, effect && s.State != StepFailed:
		case effect:
			t.reopenEffect(i, e, s)
		case s.State == StepFailed || from > 0 && s.First >= from, s.Kind == StepChild && s.State == StepOpen && !s.Detached:
			t.deleteStep(e, s)
		}
	})
}
