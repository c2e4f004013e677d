package console

import (
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// verification tells an operator whether to wait for the verifier of a task in doubt.
type verification struct {
	Text    string // "" if the task has no verifier
	Pending bool
	Error   string // why it is retrying

	group api.TaskGroup // its capability and cause, if it is retrying
}

func (v *visit) verificationOf(t *api.Task) verification {
	if t.State != "unknown" || t.VerifyTaskID == "" {
		return verification{}
	}
	verifier, e := load(v, tasks.GetOp, ops.Wait{ID: t.VerifyTaskID})
	x := verification{Text: "Its verifier is pending", Pending: true}
	switch {
	case e != nil:
		return verification{Text: "Verification was requested", Pending: true}
	case verifier.CompletedAt != nil:
		return verification{Text: "Its verifier has ended without resolving it"}
	case verifier.State == "ready":
		x.Text += ", and waits for an agent"
	case verifier.Retrying():
		x.Text += ", and is retrying after an error"
	}
	if verifier.Retrying() {
		x.Error = api.ErrorCause(verifier.LastError)
		x.group = api.TaskGroup{Action: verifier.Action, Target: verifier.Target, Cause: api.ErrorPattern(verifier.LastError)}
	}
	return x
}

// omitListedVerifiers removes the groups of retrying tasks that the section of tasks in doubt already shows completely.
func (n *needs) omitListedVerifiers() {
	listed := map[api.TaskGroup]int{}
	for _, x := range n.Verifiers {
		listed[x.group]++
	}
	var kept []failure // an earlier frame may share the groups
	for _, g := range n.Retrying.Groups {
		if g.Count <= listed[api.TaskGroup{Action: g.Action, Target: g.Target, Cause: g.Cause}] {
			n.Retrying.Count -= g.Count
		} else {
			kept = append(kept, g)
		}
	}
	n.Retrying.Groups = kept
}

// listsVerifier reports whether a task is the verifier of a listed task in doubt.
func (n *needs) listsVerifier(id string) bool {
	return id != "" && slices.ContainsFunc(n.Doubt, func(t api.Task) bool { return t.VerifyTaskID == id })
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
