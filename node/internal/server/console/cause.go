package console

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// maxCauseDepth limits the generations of children that a page reads to find a traceback.
const maxCauseDepth = 4

// cause is the origin of a task's error.
type cause struct {
	Error   string // the innermost error
	Trace   string // its whole text, if that says more
	Step    string // empty if the handler itself failed
	Tries   uint32
	Child   *api.Task // nil if the error arose in the task itself
	Similar string    // URL of the tasks with the same capability and cause
}

// causeOf follows a task's error through its failed steps and children. It returns nil if there is no error to explain.
func (v *visit) causeOf(t *api.Task, list []api.Step, log []api.AttemptLog) *cause {
	if t.LastError == "" || t.State == "completed" || ends[t.LastError] != "" {
		return nil
	}
	c := &cause{Error: api.ErrorCause(t.LastError), Trace: t.LastError}
	c.Similar = link("tasks", "state", "all", "can", t.Action+":"+t.Target, "cause", c.Error)
	for range maxCauseDepth {
		s := failedStep(list, c.Trace)
		if s == nil {
			break
		}
		c.Step = s.Name
		c.Tries = s.Tries
		c.Trace = s.Error
		if s.TaskID == "" {
			break
		}
		child, e := load(v, tasks.GetOp, ops.Wait{ID: s.TaskID})
		if e != nil { // retention may have deleted it
			break
		}
		c.Child = &child
		c.Step = ""
		list, _ = load(v, steps.OutlineOp, child.TaskID) // on error, the child's error is the innermost
	}
	if c.Step == "" {
		if c.Child != nil {
			log = v.logOf(c.Child.TaskID)
		}
		c.Trace = cmp.Or(loggedTraceback(log, c.Error), c.Trace)
	}
	if strings.TrimSpace(c.Trace) == c.Error {
		c.Trace = ""
	}
	return c
}

// uncaughtMark precedes the error and traceback with which an SDK ends the log of a failed attempt.
const uncaughtMark = "--- uncaught error ---\n"

// loggedTraceback returns the latest traceback of an error outside a step, or "".
func loggedTraceback(log []api.AttemptLog, message string) string {
	for _, attempt := range slices.Backward(log) {
		if at := strings.LastIndex(attempt.Text, uncaughtMark+message); at >= 0 {
			return strings.TrimSpace(attempt.Text[at+len(uncaughtMark):])
		}
	}
	return ""
}

// failedStep returns the innermost step whose error is part of message, or nil. Among equals it returns the last.
func failedStep(list []api.Step, message string) (found *api.Step) {
	for i, s := range slices.Backward(list) {
		if s.State != api.StepFailed || s.Error == "" || !strings.Contains(message, api.ErrorCause(s.Error)) {
			continue
		}
		if found == nil || positionIn(message, s.Name) > positionIn(message, found.Name) {
			found = &list[i]
		}
	}
	return found
}

// positionIn returns where an error names a step, or -1. An error names its steps from the outside in.
func positionIn(message, step string) int {
	return max(strings.LastIndex(message, "'"+step+"'"), strings.LastIndex(message, `"`+step+`"`))
}
