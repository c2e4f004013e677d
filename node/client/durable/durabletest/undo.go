package durabletest

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
)

const defaultUndoRetries = 20

// rollback is the state of a task whose steps are being undone, or were undone.
type rollback struct {
	reason  string // the task's own error
	current *task  // the undo task or child that it waits for
}

var repeatSuffix = regexp.MustCompile(`~\d+$`)

// baseName returns the name that the handler has given to a call or to its undo.
func baseName(name string) string {
	return strings.TrimSuffix(repeatSuffix.ReplaceAllString(name, ""), api.UndoSuffix)
}

// roundKey returns the key for work that was undone the given number of times.
func roundKey(key string, rollbacks int) string {
	if rollbacks == 0 {
		return key
	}
	return key + "~" + strconv.Itoa(rollbacks+1)
}

// saveUndoAgain handles a request for the saved undo step s. It is a further one if its work has run again.
func (t *task) saveUndoAgain(s *step, q api.StepRequest) {
	repeated := s.Unreached || parentName(s.Name) != "" && t.steps[baseName(s.Name)] == nil
	s.Unreached = false
	if repeated && s.Fingerprint != q.Fingerprint {
		t.retired = append(t.retired, s)
		t.createStep(q)
	}
}

// nextUndo returns the newest undo step that has not started, or completed child with such a step. It may be nil.
func (t *task) nextUndo() *step {
	for _, s := range slices.Backward(t.inOrder()) {
		child := t.c.byID[s.TaskID]
		own := s.Kind == api.StepChild && child != nil && child.parent == t
		switch {
		case s.Undone && s.Kind == api.StepUndo:
		case s.Kind == api.StepUndo:
			return s
		case own && !child.detached && child.State == completed:
			if child.nextUndo() != nil {
				return s
			}
		}
	}
	return nil
}

func (t *task) rollbackFailed() bool { return t.rollback != nil && t.State == failed }

func (t *task) beginRollback(reason string) {
	t.State = rollingBack
	t.CompletedAt = nil
	t.rollback = &rollback{reason: reason}
	if t.stop != nil {
		t.stop()
	}
}

// advanceRollback takes the next action of a rollback, and reports whether there was one.
func (t *task) advanceRollback() bool {
	if t.cancelChildren() {
		return true
	}
	current := t.rollback.current
	if slices.ContainsFunc(t.children(), t.owns) || current != nil && !current.finished() {
		return false
	}
	switch s := t.nextUndo(); {
	case current != nil && current.State != completed && current.State != rolledBack:
		t.end(failed, nil, "rollback_failed: "+current.LastError+"; the task had ended with: "+t.rollback.reason)
	case s == nil:
		t.end(rolledBack, nil, t.rollback.reason)
	case s.Kind == api.StepChild:
		s.Undone = true
		t.rollback.current = t.c.byID[s.TaskID]
		t.rollback.current.beginRollback("its parent was rolled back")
	default:
		t.startUndo(s)
	}
	return true
}

// startUndo creates the task of an undo step, unless that belongs to an effect which did not happen.
func (t *task) startUndo(undo *step) {
	undo.Undone = true
	call := t.callOf(undo)
	about := map[string]any{"rollback": t.TaskID, "step": baseName(undo.Name), "idempotency_key": roundKey(t.key(), t.rollbacks)}
	if s := t.steps[call]; s != nil && t.didNotHappen(s) {
		return
	} else if s != nil && s.Value != nil {
		about["result"] = s.Value
	}
	covered := t.list(func(s *step) bool { return within(s.Name, call) && s.Kind != api.StepUndo && !t.didNotHappen(s) })
	shared := slices.ContainsFunc(covered, t.leavesToOthers)
	for _, s := range covered {
		s.Undone = true
		if child := t.c.byID[s.TaskID]; child != nil && !shared {
			child.markUndone()
		}
	}
	if shared {
		return
	}
	spec := *undo.spec
	spec.Context = t.c.encode(about)
	spec.Customer = cmp.Or(t.Customer, spec.Customer)
	hook := t.c.create(spec)
	hook.isUndo = true
	hook.stepName = undo.Name
	undo.TaskID = hook.TaskID
	t.rollback.current = hook
}

// leavesToOthers reports whether a task outside t relies on the child of a step, or has undone it.
func (t *task) leavesToOthers(s *step) bool {
	child := t.c.byID[s.TaskID]
	if child == nil {
		return false
	}
	return slices.ContainsFunc(t.c.tasks, func(other *task) bool {
		for at := other; at != nil; at = at.parent {
			if at == t || at.rewound {
				return false
			}
		}
		calls := other.list(func(x *step) bool { return x.TaskID == s.TaskID && !x.Unreached })
		stands := other.State == completed || !other.finished() && other.State != rollingBack
		return len(calls) > 0 && (child.undone || stands && !calls[0].Undone)
	})
}

func (t *task) didNotHappen(s *step) bool {
	child := t.c.byID[s.TaskID]
	return s.Kind == api.StepChild && s.State == api.StepFailed && (child == nil || child.isEffect())
}

func (t *task) markUndone() {
	t.undone = true
	for _, child := range t.children() {
		child.markUndone()
	}
}

// callOf returns the full name of the step or map that undo belongs to, or "". That is the latest call with its name that
// has no undo, and otherwise the next one.
func (t *task) callOf(undo *step) string {
	var free []string
	var waiting []*step
	base := baseName(undo.Name)
	seen := map[string]bool{"": true}
	bound := map[*step]string{}
	for _, s := range t.inOrder() {
		call := s.Name
		for call != "" && baseName(call) != base {
			call = parentName(call)
		}
		isUndo := s.Kind == api.StepUndo && call == s.Name
		switch {
		case t.steps[s.Name] != s:
			continue
		case seen[call]:
		case isUndo && len(free) > 0:
			bound[s] = free[len(free)-1]
			free = free[:len(free)-1]
		case isUndo:
			waiting = append(waiting, s)
		case len(waiting) > 0:
			bound[waiting[0]] = call
			waiting = waiting[1:]
		case cmp.Or(t.steps[call], new(step)).State != api.StepFailed:
			free = append(free, call)
		}
		seen[call] = true
	}
	if len(bound)+len(free) == 0 {
		return t.callBefore(undo)
	}
	return bound[undo]
}

// callBefore returns the successful call directly before an undo that names none, or "".
func (t *task) callBefore(undo *step) (call string) {
	for _, s := range t.inOrder() {
		if s.order >= undo.order || parentName(callName(s.Name)) != parentName(undo.Name) {
			continue
		}
		call = ""
		if s.State == api.StepDone && (s.Kind == api.StepValue || s.Kind == api.StepChild) {
			call = callName(s.Name)
		}
	}
	return call
}
