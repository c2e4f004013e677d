package ops

import (
	"context"
	"reflect"

	"github.com/quorate/quorate/node/api"
)

// ActionsAnswer is the response to a batch of actions, with one verdict each.
type ActionsAnswer struct {
	Actions []api.ActionVerdict `json:"actions"`
}

// actionTable returns the operations for intents, approvals, rollbacks and checkpoints.
func actionTable(b Backend) []Operation {
	return []Operation{
		stream[struct{ Body api.ActionRequest }]("POST", "/v1/actions", "declare_action", "Declare an intent that the calling agent will perform, or an array of intents. A single intent returns 201 (go), 200 (already done, with Idempotent-Replayed, or a repeated go), 202 (awaiting approval) or 409 (in doubt, or in progress elsewhere, with Retry-After). An array returns 200 with one verdict each.",
			Work, reflect.TypeFor[api.ActionVerdict]()).many(Many),
		row("POST", "/v1/tasks/{id}/approve", "approve", "Approve a task that is awaiting approval.", Approve, judgementHandler(b.Approve)).fleetScoped(),
		row("POST", "/v1/tasks/{id}/reject", "reject", "Reject a task that is awaiting approval.", Approve, judgementHandler(b.Reject)).fleetScoped(),
		row("POST", "/v1/tasks/{id}/resolve", "resolve", "Resolve a task whose outcome is unknown or whose rollback failed.", Approve, func(ctx context.Context, in ofTask[api.Resolution]) (api.Task, error) {
			in.Body.By = actorName(ctx, in.Body.By)
			return b.Resolve(ctx, in.ID, in.Body)
		}).fleetScoped(),
		row("POST", "/v1/tasks/{id}/rollback", "rollback", "Undo a task's effect by running its rollback.", Submit, reasonHandler(b.Rollback)).fleetScoped(),
		row("POST", "/v1/sessions/{id}/rollback", "rollback_session", "Undo a session's steps in reverse order. Returns the task that performs the rollback.", Submit,
			func(ctx context.Context, in ofTask[api.SessionRollback]) (api.Task, error) {
				in.Body.By = actorName(ctx, in.Body.By)
				return b.RollbackSession(ctx, in.ID, in.Body)
			}).fleetScoped(),
		row("POST", "/v1/tasks/{id}/checkpoint", "save_checkpoint", "Save a checkpoint of a held task for its next holder.", Work, saveHandler(b, false)),
		row("POST", "/v1/tasks/{id}/snapshot", "save_snapshot", "Save a snapshot of the target's state before a held task's effect.", Work, saveHandler(b, true)),
	}
}

func judgementHandler(do func(context.Context, string, api.Judgement) (api.Task, error)) func(context.Context, ofTask[api.Judgement]) (api.Task, error) {
	return func(ctx context.Context, in ofTask[api.Judgement]) (api.Task, error) {
		in.Body.By = actorName(ctx, in.Body.By)
		return do(ctx, in.ID, in.Body)
	}
}

func saveHandler(b Backend, snapshot bool) func(context.Context, ofTask[api.SaveRequest]) (api.Task, error) {
	return func(ctx context.Context, in ofTask[api.SaveRequest]) (api.Task, error) {
		return b.Save(ctx, in.ID, in.Body, snapshot)
	}
}
