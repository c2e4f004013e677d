package console

import (
	"cmp"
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

// wasCancelled reports whether a task's error is the reason for its cancellation.
func wasCancelled(t api.Task) bool {
	return t.State == "cancelled" || t.UndoCause == "cancelled" && !t.RollbackFailed
}

// causeOf follows a task's error through its failed steps and children. It returns nil if there is no error to explain.
func (v *visit) causeOf(t *api.Task, list []api.Step, log []api.AttemptLog) *cause {
	if t.LastError == "" || t.State == "completed" || silentEnd(t.CauseCode, t.LastError) != "" || wasCancelled(*t) {
		return nil
	}
	c := &cause{Error: api.ErrorCause(t.LastError), Trace: t.LastError}
	c.Similar = link("tasks", "state", "all", "can", t.Action+":"+t.Target, "cause", api.ErrorPattern(t.LastError))
	for range maxCauseDepth {
		s := api.FailedStep(list, c.Trace)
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
		c.Trace = cmp.Or(api.LoggedTraceback(log, c.Error), c.Trace)
	}
	if strings.TrimSpace(c.Trace) == c.Error {
		c.Trace = ""
	}
	return c
}
