package console

import (
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// verification tells an operator whether to wait for the verifier of a task in doubt.
type verification struct {
	Text    string // "" if the task has no verifier
	Pending bool
}

func (v *visit) verificationOf(t *api.Task) verification {
	if t.State != "unknown" || t.VerifyTaskID == "" {
		return verification{}
	}
	verifier, e := load(v, tasks.GetOp, ops.Wait{ID: t.VerifyTaskID})
	switch {
	case e != nil:
		return verification{"Verification was requested", true}
	case verifier.CompletedAt != nil:
		return verification{"Its verifier has ended without resolving it", false}
	case verifier.State == "ready":
		return verification{"Its verifier is pending, and waits for an agent", true}
	case verifier.Retrying():
		return verification{"Its verifier is pending, and is retrying after an error", true}
	}
	return verification{"Its verifier is pending", true}
}

// verificationsOf returns the verifications of tasks by task ID.
func (v *visit) verificationsOf(list []api.Task) map[string]*verification {
	byTask := map[string]*verification{}
	var loading contain.Group
	for i := range list {
		x := new(verification)
		byTask[list[i].TaskID] = x
		loading.Go(func() { *x = v.verificationOf(&list[i]) })
	}
	loading.Wait()
	return byTask
}
