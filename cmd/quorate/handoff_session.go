package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/hook"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/client"
)

// mergeSavedPack merges the handoff context from the task's checkpoint into p. A coding agent's hook
// saves that context, so a person can hand off the work of an agent that has stopped.
func mergeSavedPack(ctx context.Context, cl *client.Client, task string, p *api.Pack) error {
	t, err := cl.Task(ctx, task, 0)
	if saved, ok := workspace.Saved(t.Checkpoint); ok { // any other checkpoint is passed unchanged to the task's next holder
		*p = workspace.ForOffer(*p, hook.Refresh(ctx, saved))
	}
	return err
}

// holdStopped leases a session task whose agent has stopped, for example at its usage limit, because only a
// holder can offer a task. The holder is a new agent that is named after the session. The returned function
// gives the task back, and does nothing if holdStopped took none.
func (f *heldFlags) holdStopped(ctx context.Context, cl *client.Client, task string) (undo func(), err error) {
	undo = func() {}
	if f.AgentID != "" {
		return undo, nil
	}
	t, err := cl.Task(ctx, task, 0)
	if _, saved := workspace.Saved(t.Checkpoint); err != nil || !saved || t.Action != workspace.Action || !slices.Contains([]string{"ready", "submitted"}, t.State) {
		return undo, err
	}
	id := t.Checkpoint.AgentID + "-stopped"
	if _, err := cl.Register(ctx, api.Manifest{AgentID: id, Description: "holds a stopped session's task for a handoff", FleetID: t.FleetID,
		Capabilities: []api.Capability{{Action: t.Action, Target: t.Target}}}); err != nil {
		return undo, err
	}
	got, err := cl.Lease(ctx, api.LeaseRequest{AgentID: id, Max: 1, WaitSeconds: holderTimeout.Seconds()})
	if err != nil || len(got.Tasks) == 0 { // another agent may have taken it
		return undo, err
	}
	l := &got.Tasks[0]
	undo = func() { // after a failure, the lease expires
		_, _ = cl.Settle(ctx, id, []api.Settlement{{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictRelease, NotDone: true, Error: t.LastError}})
	}
	if l.TaskID != task {
		undo()
		return func() {}, fmt.Errorf("task %s is queued behind task %s of the same session; hand off that one", task, l.TaskID)
	}
	f.AgentID, f.Epoch = id, l.Epoch
	return undo, nil
}
