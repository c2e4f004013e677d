package sites

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// readCopy returns the copy that a carrier's step has waited for, or nil if it cannot be read.
func (e *end) readCopy(ctx context.Context, step *api.Step) *api.Task {
	t, err := e.tasks.Task(ctx, step.TaskID, 0)
	if err != nil {
		return nil
	}
	return &t
}

// hasOwnError reports whether the error of a carrier's step comes from its copy, which may be nil. If a copy ends without
// an error, the ledger fills the step's error with a sentence that only repeats the state.
func hasOwnError(step *api.Step, copied *api.Task) bool {
	intact := copied != nil && !copied.Evicted && !copied.Erased
	if intact && copied.State == step.ErrorCode && copied.LastError == "" {
		return false
	}
	// The copy may have been deleted, or have got an error after it ended. Then only the stored sentence can tell.
	return step.Error != "the child task is "+step.ErrorCode
}
