package durabletest

import (
	"cmp"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
)

var itemSuffix = regexp.MustCompile(`/\d+$`)

// callName returns the name of a step, or of its map.
func callName(name string) string { return itemSuffix.ReplaceAllString(name, "") }

func parentName(name string) string { return name[:max(strings.LastIndexByte(name, '/'), 0)] }

// within reports whether a step is the given call, or inside it.
func within(name, call string) bool { return strings.HasPrefix(name+"/", call+"/") }

func (s *step) isBackoff() bool { return s.Kind == api.StepSleep && s.Error != "" }

// isWork reports whether a step shows that the run has gone on.
func (s *step) isWork() bool {
	passive := s.Unread || s.Unreached || s.ErrorCode == "withdrawn" || s.published
	return !passive && s.Kind != api.StepUndo && !s.isBackoff()
}

// inOrder returns the steps, including the retired ones, in the order of their creation.
func (t *task) inOrder() []*step {
	steps := append(t.list(func(*step) bool { return true }), t.retired...)
	slices.SortFunc(steps, func(a, b *step) int { return cmp.Compare(a.order, b.order) })
	return steps
}

// functionOf returns the name of the finished step that encloses s, or "".
func (t *task) functionOf(s *step) string {
	name := parentName(s.Name)
	for name != "" && (t.steps[name] == nil || t.steps[name].Kind != api.StepValue) {
		name = parentName(name)
	}
	return name
}

// workAfter returns the steps that began after a failure or its map had ended.
func (t *task) workAfter(failure *step) []*step {
	call := t.list(func(s *step) bool { return callName(s.Name) == callName(failure.Name) })
	last := call[len(call)-1]
	return t.list(func(s *step) bool {
		later := s.order > last.Seq && !s.OpenedAt.Before(last.At) && !slices.Contains(t.uncaught, s.Name)
		stands := s.isWork() && !s.Undone
		decidesRace := string(s.Value) == string(t.c.encode(failure.Name))
		sibling := t.functionOf(s) == t.functionOf(failure) && !decidesRace
		return later && stands && sibling
	})
}

// publishedAfter returns the published values that have followed one of the failures. The next attempt makes them again.
func (t *task) publishedAfter(failures []*step) []*step {
	return t.list(func(s *step) bool {
		return s.published && slices.ContainsFunc(failures, func(failure *step) bool { return s.order > failure.Seq })
	})
}

// fatalFailures returns the failed steps that have ended a function, or the handler if it is nil, with those inside them.
func (t *task) fatalFailures(function *step) (found []*step) {
	scope := cmp.Or(function, new(step))
	for _, s := range t.list(func(s *step) bool { return s.State == api.StepFailed && s.isWork() && t.functionOf(s) == scope.Name }) {
		fatal := strings.Contains(scope.Error, fmt.Sprintf("%q", s.Name)) || len(t.workAfter(s)) == 0
		if function == nil && len(t.uncaught) > 0 {
			fatal = slices.ContainsFunc(t.uncaught, func(name string) bool { return callName(name) == callName(s.Name) })
		}
		if fatal {
			found = append(append(found, s), t.fatalFailures(s)...)
		}
	}
	return found
}

// repeatable returns the steps that the next attempt runs again. It returns false if other steps ran after them.
func (t *task) repeatable() (steps []*step, safe bool) {
	if len(t.uncaught) > 0 {
		steps = slices.DeleteFunc(t.fatalFailures(nil), func(s *step) bool { return !s.Retryable })
	}
	return steps, !slices.ContainsFunc(steps, func(s *step) bool { return len(t.workAfter(s)) > 0 })
}

// checkRetry rejects a retry of a failure that the task or a failed child has gone past.
func (t *task) checkRetry() error {
	failures := t.fatalFailures(nil)
	handled := t.list(func(s *step) bool {
		isCall := s.Kind == api.StepValue || s.Kind == api.StepChild
		return isCall && s.State == api.StepFailed && t.functionOf(s) == ""
	})
	if len(failures) == 0 && len(handled) > 0 && t.State == failed {
		failures = handled[len(handled)-1:]
	}
	for _, s := range failures {
		if later := t.workAfter(s); len(later) > 0 && !t.isEffect() {
			return needsChoice("step %q ran after step %q had failed", later[0].Name, s.Name)
		}
		if child := t.c.byID[s.TaskID]; child != nil {
			if err := child.checkRetry(); err != nil {
				return err
			}
		}
	}
	for _, s := range t.list(func(s *step) bool { return s.Kind == api.StepUndo && s.Undone && parentName(s.Name) == "" }) {
		if t.callOf(s) == "" {
			return needsChoice("the undo %q names no step", s.Name)
		}
	}
	return nil
}

func needsChoice(format string, args ...any) error {
	return reject(http.StatusConflict, "retry_needs_choice", fmt.Sprintf(format, args...)+"; pass a step to Retry, or use ForceRetry")
}

// requestRetry retries a task on behalf of a person.
func (t *task) requestRetry(fromStep string, force bool) error {
	if !t.finished() || t.State == completed {
		return fmt.Errorf("durabletest: cannot retry a task that is %s", t.State)
	}
	if fromStep != "" && len(t.list(func(s *step) bool { return within(s.Name, fromStep) })) == 0 {
		return fmt.Errorf("durabletest: the task has no step %q", fromStep)
	}
	if fromStep == "" && !force {
		if err := t.checkRetry(); err != nil {
			return err
		}
	}
	mayRepeat := t.guarded && strings.HasPrefix(t.LastError, repeatErrorPrefix)
	if mayRepeat && !force {
		return reject(http.StatusConflict, "retry_needs_choice", strings.TrimPrefix(t.LastError, "retry_needs_choice: "))
	}
	if !force && t.hasNewState() && t.hasUnnamedEffect() {
		return reject(http.StatusConflict, "retry_needs_choice", newStateError)
	}
	if _, _, conflict := t.renewCallbacks(t.repeatedSteps(fromStep), fromStep); conflict != nil && !force {
		return conflict
	}
	t.forced = force
	t.repeats = mayRepeat
	t.guarded = t.guarded && !mayRepeat
	t.retry(fromStep)
	return nil
}

const newStateError = "the key's state has changed, and the run has had an effect; ForceRetry finishes it with its earlier state"

// hasNewState reports whether a keyed run would be given another state than it had.
func (t *task) hasNewState() bool {
	return t.keyed != nil && !t.ignoresState && string(t.Input) != string(t.keyed.state)
}

// hasUnnamedEffect reports whether a run has had an effect that it could not recognize by its step name after a restart.
func (t *task) hasUnnamedEffect() bool {
	return t.hasMadeRequests() || slices.ContainsFunc(t.inOrder(), func(s *step) bool {
		child := t.c.byID[s.TaskID]
		isNamed := child == nil || child.isEffect() && !insideMap.MatchString(s.Name)
		return !isNamed && t.stands(s)
	})
}

// stands reports whether a step is a send, an effect that stands, or a child that may have had one.
func (t *task) stands(s *step) bool {
	switch child := t.c.byID[s.TaskID]; {
	case child == nil:
		return s.State == api.StepDone && isSend(s.Name)
	case child.undone:
		return false
	case child.isEffect():
		return child.State == completed && !s.Undone
	default:
		return !child.finished() || child.hasMadeRequests() || slices.ContainsFunc(child.inOrder(), child.stands)
	}
}

// retry runs a finished task again from its failures, from fromStep and from the first step that was undone. After a
// failed rollback, it continues the rollback.
func (t *task) retry(fromStep string) {
	t.CompletedAt = nil
	if t.rollbackFailed() {
		t.State = rollingBack
		t.rollback.current.retry("")
		return
	}
	for _, s := range t.rewoundSteps(fromStep) {
		t.forgetRequests(s)
	}
	dropped, renewed, _ := t.renewCallbacks(t.repeatedSteps(fromStep), fromStep) // requestRetry has reported a conflict
	t.discardSignalsOf(renewed)
	t.rewind(dropped)
	if t.rollback != nil {
		t.rollbacks++
		t.codeSince = t.seq
		t.retired = nil
	}
	t.State = ready
	t.Deadline = nil
	t.Attempts++
	t.rollback = nil
	t.suspension = nil
	t.failures = 0
	t.outage = outageState{byHand: true, waitSeconds: t.outage.waitSeconds}
	t.readyAt = t.c.now
}

// rewoundSteps returns the steps from fromStep, or from the first one that was undone.
func (t *task) rewoundSteps(fromStep string) []*step {
	steps := t.inOrder()
	first := slices.IndexFunc(steps, func(s *step) bool {
		isUndone := s.Undone && (s.TaskID != "" || s.Kind != api.StepUndo)
		return isUndone || within(s.Name, fromStep)
	})
	if first < 0 {
		return nil
	}
	return steps[first:]
}

// repeatedSteps returns the steps that a retry runs again.
func (t *task) repeatedSteps(fromStep string) []*step {
	dropped := t.publishedAfter(t.fatalFailures(nil))
	for _, failure := range t.fatalFailures(nil) {
		dropped = append(dropped, failure)
		for _, later := range t.workAfter(failure) {
			dropped = append(dropped, t.list(func(s *step) bool { return within(s.Name, later.Name) })...)
		}
	}
	for _, s := range t.inOrder() {
		if s.Undone || s.ErrorCode == cancelled {
			dropped = append(dropped, s)
		}
	}
	return append(dropped, t.rewoundSteps(fromStep)...)
}

// restart makes the steps of a keyed run start again for a newer state. Its messages and effects stay.
func (t *task) restart() {
	t.rewind(t.list(func(s *step) bool { return s.Kind != api.StepSignal && !strings.Contains("/"+s.Name, "/!send:") }))
	t.Checkpoint = nil
	for _, s := range t.steps {
		s.olderState = true
		if s.Kind == api.StepChild {
			s.Fingerprint = ""
		}
	}
	t.guard()
}

// rewind makes steps run again. Signals, effects and undos are facts, so they stay for the replay to find.
func (t *task) rewind(steps []*step) {
	for _, s := range steps {
		child := t.c.byID[s.TaskID]
		happened := child != nil && child.isEffect() && child.State == completed
		switch {
		case s.Kind == api.StepSignal && s.State == api.StepDone:
			s.Unread = true
		case (s.Kind == api.StepUndo || happened) && !s.Undone:
			s.Unreached = true
		default:
			delete(t.steps, s.Name)
			delete(t.files, s.Name)
			if child != nil {
				child.rewound = true
			}
		}
		for _, backoff := range t.list(func(inner *step) bool { return inner.isBackoff() && parentName(inner.Name) == s.Name }) {
			delete(t.steps, backoff.Name)
		}
	}
}
