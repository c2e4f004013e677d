package ledger

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"strings"
)

// A retry must leave a history that one run of the handler could have produced. The ledger does not see the handler's
// data flow, so it assumes that a step was computed from every step that had finished when it began. Invariants, since
// format 4:
//
//   - No step survives one that it may have been computed from.
//   - A failure that the handler went past stays, so that the replay takes the same branch. See failuresToRepeat.
//   - Signals and effects are facts about the world. A rewound signal becomes unread, and an effect unreached.

// rewind decides which steps of a task run again.
type rewind struct {
	steps   []*Step            // by Seq
	inner   map[string][]*Step // by the name of the finished step that encloses them; "" for the handler
	dropped map[*Step]bool
	cause   string // the error that ended the task, if it has failed
}

// planRewind drops the steps that the run reached at change from or later, unless it is 0, and the failures that ended the task.
func (t *Tasks) planRewind(e *entry, from uint32) *rewind {
	w := &rewind{inner: map[string][]*Step{}, dropped: map[*Step]bool{}}
	functions := map[string]bool{}
	t.eachStep(e, func(s *Step) {
		if !s.hidden() {
			w.steps = append(w.steps, s)
			functions[s.Name] = s.Kind == StepValue
		}
	})
	for _, s := range w.steps {
		outer := parentName(s.Name)
		for outer != "" && !functions[outer] {
			outer = parentName(outer)
		}
		w.inner[outer] = append(w.inner[outer], s)
		released := e.state.Terminal() && s.Kind == StepChild && s.State == StepOpen && !s.Detached
		w.dropped[s] = released || from > 0 && s.order() >= from
	}
	if from == 0 && (e.state == StateFailed || e.guarantee == ExactlyOnce) {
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
	for _, s := range w.failuresToRepeat(list, seen) {
		w.dropped[s] = true
		cut = min(cut, seen[mapOf(s.Name)])
	}
	for _, s := range list {
		switch {
		case w.began(s) >= cut:
			w.dropAll(s)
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

// failuresToRepeat returns the failures that the task's error names, and those after which no surviving step began. If
// there are none, the handler may have failed because of its last failure. That one is then repeated, unless it
// has led to a child, a question or a signal.
func (w *rewind) failuresToRepeat(list []*Step, seen map[string]uint32) []*Step {
	var failures []*Step
	var progress, interaction, last uint32
	for _, s := range list {
		switch {
		case w.dropped[s] || s.Unread || s.Unreached || s.Code == StepWithdrawn:
		case s.State == StepFailed:
			failures, last = append(failures, s), max(last, seen[mapOf(s.Name)])
		case s.Kind == StepChild || s.Kind == StepSignal || s.Kind == StepQuestion:
			interaction = max(interaction, w.began(s))
		default:
			progress = max(progress, w.began(s))
		}
	}
	fatal := slices.DeleteFunc(slices.Clone(failures), func(s *Step) bool {
		named := strings.Contains(w.cause, `"`+s.Name+`"`) || strings.Contains(w.cause, "'"+s.Name+"'")
		return !named && seen[mapOf(s.Name)] <= max(progress, interaction)
	})
	if len(fatal) > 0 || w.cause == "" || last <= interaction {
		return fatal
	}
	return slices.DeleteFunc(failures, func(s *Step) bool { return seen[mapOf(s.Name)] < last })
}

// applyRewind removes the dropped steps from a task that is not suspended.
func (t *Tasks) applyRewind(i uint32, e *entry, w *rewind) {
	list := slices.DeleteFunc(slices.Clone(w.steps), func(s *Step) bool {
		return !w.dropped[s] || s.Kind == StepSignal && s.State == StepFailed && t.hasLaterSignal(e, s) // signals keep their order
	})
	if slices.ContainsFunc(list, func(s *Step) bool { return s.State == StepDone || s.hasChild() }) {
		e.steps.rewinds++
	}
	if strings.Contains(w.cause, "step_differs") { // a mark would tell the next run that a proven swap is harmless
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
		case s.hasChild():
			t.rewindChild(i, e, s)
		default:
			t.deleteStep(e, s)
		}
	}
	t.touch(i, e)
}

func (t *Tasks) rewindChild(i uint32, e *entry, s *Step) {
	t.releaseChild(e, s)
	if !s.Effect && (s.Child.IsZero() || t.isLeaf(s.Child) && !s.Unreached && t.stepNamed(e, ClaimName(s.Child)) == nil) {
		t.deleteStep(e, s)
		return
	}
	s.Unreached, s.Rewound = true, true
	e.steps.historyForUpdate().Rewrites++
	switch {
	case !s.Effect:
		t.retire(i, e, s)
	case s.State == StepFailed:
		t.reopenEffect(i, e, s)
	default:
		t.writeStep(i, e, s)
	}
}

// isLeaf reports whether a task of this shard has finished without steps, so that no effect is below it.
func (t *Tasks) isLeaf(id TaskID) bool {
	_, e := t.find(id)
	return e != nil && e.state.Terminal() && !e.hasSteps()
}

// reopenEffect asks for the outcome of a failed effect again, because it may have been retried since.
func (t *Tasks) reopenEffect(i uint32, e *entry, s *Step) {
	t.clearStep(e, s, t.payloads.noteEvicted)
	s.Code, s.By, s.First = "", "", e.steps.seq+1 // a late report of the earlier failure must not match
	t.openStep(i, e, s, dueBasis{})
	t.requestChild(e, &Spawn{StepRef: StepRef{e.id, s.Name, s.First}, Child: s.Child}, s.Name, false)
}

// firstChangeOf returns the order of a step, or of the first item of a map with that name. It is 0 if there is none.
func (t *Tasks) firstChangeOf(e *entry, name string) (first uint32) {
	if s := t.stepNamed(e, name); s != nil && !s.hidden() {
		return s.order()
	}
	if t.journal.rules >= Format4 {
		t.eachStep(e, func(s *Step) {
			if strings.HasPrefix(s.Name, name+"/") && (first == 0 || s.order() < first) {
				first = s.order()
			}
		})
	}
	return first
}

func (t *Tasks) retryFrom(c *RetryFrom) Outcome {
	_, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	from := t.firstChangeOf(e, c.Step)
	if from == 0 {
		return e.rejectStep(Invalid, "from_step: the task has no step %.80q", c.Step)
	}
	return t.retry(&c.Retry, from)
}

// wake ends a suspension early, so that the current code replays the task.
func (t *Tasks) wake(i uint32, e *entry, by string, from uint32) Outcome {
	e.steps.stopWaiting()
	e.notBefore = 0
	t.rec = Record{Verb: VerbRetry, Actor: by}
	t.move(i, e, t.waitingState(e), false)
	if from > 0 {
		t.applyRewind(i, e, t.planRewind(e, from))
	}
	return e.outcome(OK, false)
}

// retryStepsFormat3 deletes the failed steps, the children that the task released when it finished and, unless from is 0,
// the steps that were created by that change or later. Sent signals and effects stay.
func (t *Tasks) retryStepsFormat3(i uint32, e *entry, from uint32) {
	if from > 0 {
		e.steps.rewinds++
	}
	t.eachStep(e, func(s *Step) {
		switch effect := s.Effect && (s.State == StepOpen || !s.Child.IsZero()); {
		case s.Kind == StepSignal && s.State == StepDone, effect && s.State != StepFailed:
		case effect:
			t.reopenEffect(i, e, s)
		case s.State == StepFailed || from > 0 && s.First >= from, s.Kind == StepChild && s.State == StepOpen && !s.Detached:
			t.deleteStep(e, s)
		}
	})
}
