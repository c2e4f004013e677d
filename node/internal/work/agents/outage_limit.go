package agents

import (
	"context"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

// outageLimit returns the [task.EndAttempt].OutageLimit of a task whose stored policy is not its user's choice:
//
//   - A verify or rollback task has a default of the node's. It outlasts an outage like any other task.
//   - A task that was submitted before its first worker started lacks the handler's retry options. It gets those, but at
//     least the retries that it has for any other error.
func (n *Agents) outageLimit(ctx context.Context, id ledger.TaskID) uint32 {
	t, role := n.specAndRole(ctx, id)
	switch role {
	case "":
	case task.RoleVerify.String(), task.RoleRollback.String():
		standard := spec.HookRetries
		if strings.HasPrefix(t.IdempotencyKey, "undo-") { // the task of an undo step
			standard = spec.UndoRetries
		}
		if *t.RetryPolicy.MaxRetries == standard {
			return task.OutageRetries
		}
		return 0
	default:
		return 0
	}
	t = api.TaskSpec{FleetID: t.FleetID, Action: t.Action, Target: t.Target}
	n.tasks.ApplyDeclaration(t.FleetID, &t)
	if t.RetryPolicy == nil || *t.RetryPolicy == (api.RetryPolicy{}) {
		return 0
	}
	least := task.DefaultRetryPolicy().MaxRetries
	if t.RetryPolicy.MaxRetries == nil {
		return least
	}
	return max(least, uint32(*t.RetryPolicy.MaxRetries))
}

// specAndRole prefers the local replica, because neither result changes. They are empty if the task cannot be read.
func (n *Agents) specAndRole(ctx context.Context, id ledger.TaskID) (api.TaskSpec, string) {
	if m := n.TaskShard(id.Shard()); m != nil {
		switch t, found, _ := m.Peek(id); {
		case found && t.Txn != nil:
			return spec.RenderSpec(&t.Spec), t.Txn.Role.String()
		case found:
			return spec.RenderSpec(&t.Spec), ""
		}
	}
	t, _ := n.tasks.Task(ctx, id.String(), 0) // the settlement itself reports the error
	return t.TaskSpec, t.Role
}
