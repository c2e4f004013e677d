package tasks

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	headers "github.com/quorate/quorate/node/internal/cluster/cutoff"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Tasks"}

// sessions is the interface for finishing a session and releasing its reservations. The node implements it.
type sessions interface {
	CancelSession(ctx context.Context, session string, r api.SessionCancel) (api.Cancelled, error)
	RollbackSession(ctx context.Context, session string, r api.SessionRollback) (api.Task, error)
}

// Batch is a list of tasks or actions, and the name of their submitter.
type Batch[T any] struct {
	Items []T
	By    string
}

// SubmitAnswer is the response to a batch of tasks, with one verdict each.
type SubmitAnswer struct {
	Tasks []api.SubmitVerdict `json:"tasks"`
}

// ActionsAnswer is the response to a batch of actions, with one verdict each.
type ActionsAnswer struct {
	Actions []api.ActionVerdict `json:"actions"`
}

// ReasonBody is a body with an actor and a reason.
type ReasonBody struct {
	Reason string `json:"reason,omitempty"`
	By     string `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
}

// RetryBody is the body of a retry.
type RetryBody struct {
	ReasonBody
	RetryChoice
}

// FollowInput requests a task. The request waits until the task differs from Seen.
type FollowInput struct {
	Seen api.Task
	Wait time.Duration
}

type logInput struct {
	ID    string        `path:"id"`
	After string        `query:"after"`
	Wait  time.Duration `query:"wait"`
}

// Operations on tasks.
var (
	SubmitOp = ops.Declare(Ops, "submit", "POST /v1/tasks", "Submit a task, an array of tasks, or NDJSON. A single task returns 201, or 200 with Idempotent-Replayed if its key was already used. A batch returns 200 with one verdict per task, in order.",
		ops.Submit, ops.Checked(scopeBatch), func(n *Tasks, ctx context.Context, in Batch[api.TaskSpec]) ([]api.SubmitVerdict, error) {
			verdicts, err := n.Submit(ops.As(ctx, in.By), in.Items)
			n.notePauses(in.Items, verdicts)
			return verdicts, err
		}, ops.Custom[api.TaskSpec, SubmitAnswer], ops.Limit(ops.Lines))
	ListOp = ops.Declare(Ops, "list_tasks", "GET /v1/tasks", "List tasks by shard and age. With newest=true, page through them newest first; with last=N, get the N newest in one page. Every filter must match. since and until bound created_at; finished_since and finished_until bound completed_at. key finds an idempotency key in any fleet, idempotency_key in one. id is a task ID or its last six characters. name is an ID, key, capability, session or agent; search is a name if a task has it, and otherwise text. text (in the error or description), error and cause (the exact innermost error) may return short pages, so follow next_cursor.",
		ops.View, ops.Checked(scopeList), (*Tasks).visibleTasks, ops.StaleReads)
	CountOp = ops.Declare(Ops, "count_tasks", "GET /v1/task-count", "Count the tasks that the filters of list_tasks select. Repeat the request with next_cursor while there is one. group_by=cause groups them by capability and innermost error.",
		ops.View, ops.Checked(func(ctx context.Context, _ *ops.Table, r *api.TaskCountRequest) error {
			return ops.ScopeFleet(ctx, &r.FleetID)
		}), (*Tasks).Count, ops.StaleReads)
	GetOp = ops.Declare(Ops, "get_task", "GET /v1/tasks/{id}", "Get a task, waiting up to ?wait= for it to finish.",
		ops.View, ops.Checked(VisibleOrHeld), ops.WithWait(func(n *Tasks, ctx context.Context, id string, wait time.Duration) (api.Task, error) {
			t, err := n.Task(ctx, id, wait)
			if c := api.CallerOf(ctx); t.CreatedByStep && c.Sees(t.FleetID) {
				t.SimilarEffects = n.SimilarEffects(ctx, &t)
			}
			if err != nil {
				return t, err
			}
			if err := n.NoteOutcomeRead(ctx, t); err != nil {
				return api.Task{}, err
			}
			return t, nil
		}), ops.StaleReads)
	FollowOp = ops.Declare(Ops, "follow_task", "", "Get a task when it changes.",
		ops.View, ops.OfTask("Seen.TaskID"), func(n *Tasks, ctx context.Context, in FollowInput) (api.Task, error) {
			t, err := n.Follow(ctx, in.Seen.TaskID, in.Seen, in.Wait)
			if err != nil {
				return t, err
			}
			if err := n.NoteOutcomeRead(ctx, t); err != nil {
				return api.Task{}, err
			}
			return t, nil
		})
	CancelOp = ops.Declare(Ops, "cancel", "POST /v1/tasks/{id}/cancel", "Cancel a task and notify its holder.",
		ops.Submit, ops.OfTask("ID"), withReason((*Tasks).Cancel))
	_ = ops.Declare(Ops, "cancel_tree", "POST /v1/tasks/{id}/cancel_tree", "Cancel a task and all its descendants (by parent_task_id). Repeat the request while the response has more set.",
		ops.Submit, ops.OfTask("ID"), withReason((*Tasks).CancelTree))
	_ = ops.Declare(Ops, "cancel_session", "POST /v1/sessions/{id}/cancel", "Cancel a session's unfinished tasks without undoing completed ones. Repeat the request while the response has more set.",
		ops.Submit, ops.IntoFleet("Body.FleetID"), ops.WithID(sessions.CancelSession))
	EraseOp = ops.Declare(Ops, "erase", "POST /v1/tasks/{id}/erase", "Permanently erase the text of a finished task and its children, with their logs, messages and reasons. Nodes remove it from their files within ten minutes.",
		ops.Operate, ops.Of("ID", erasable), withReason((*Tasks).Erase))
	_ = ops.Declare(Ops, "retry", "POST /v1/tasks/{id}/retry", "Retry a task that has ended without completing, with its workflow, or wake a suspended one. The failed steps and children that ended it run again, and so does the work that was undone.",
		ops.Submit, ops.OfTask("ID"), ops.WithID(func(n *Tasks, ctx context.Context, id string, b RetryBody) (api.Task, error) {
			b.key = headers.Of(ctx).Key
			return n.Retry(ops.As(ctx, b.By), id, b.RetryChoice)
		}), ops.Keyed)
	_ = ops.Declare(Ops, "dismiss", "POST /v1/tasks/{id}/dismiss", "Take a task off the list of dead letters. Its state is unchanged.",
		ops.Submit, ops.OfTask("ID"), withReason((*Tasks).Dismiss))
	_ = ops.Declare(Ops, "task_log", "GET /v1/tasks/{id}/logs", "Get a task's log output. To follow it, set ?wait= and pass the previous response's next value as ?after=. The last 64 KiB per task are kept in memory for up to a day.",
		ops.View, ops.OfTask("ID"), func(n *Tasks, ctx context.Context, in logInput) (api.TaskLog, error) {
			log, err := n.Log(ctx, in.ID, in.After, in.Wait)
			if err != nil || !slices.ContainsFunc(log.Attempts, func(a api.AttemptLog) bool { return a.Text != "" }) {
				return log, err
			}
			id, _ := ledger.ParseTaskID(in.ID) // Log has accepted it
			if err := n.NoteContentRead(ctx, id); err != nil {
				return api.TaskLog{}, err
			}
			return log, nil
		})
	_ = ops.Declare(Ops, "append_log", "POST /v1/tasks/{id}/logs", "Append to a held task's log output. Give the offset to make the request safe to retry. With step, the text goes to the task's stream.",
		ops.Work, ops.OfLeasedTask("ID").As("Body.AgentID"), ops.WithID((*Tasks).postLog))
)

// Operations for intents, approvals, rollbacks and checkpoints.
var (
	DeclareOp = ops.Declare(Ops, "declare_action", "POST /v1/actions", "Declare an intent that the calling agent will perform, or an array of intents. A single intent returns 201 (go), 200 (already done, with Idempotent-Replayed, or a repeated go), 202 (awaiting approval) or 409 (in doubt, or in progress elsewhere, with Retry-After). An array returns 200 with one verdict each.",
		ops.Work, ops.Checked(scopeActions), func(n *Tasks, ctx context.Context, in Batch[api.ActionRequest]) ([]api.ActionVerdict, error) {
			return n.Declare(ops.As(ctx, in.By), in.Items)
		}, ops.Custom[api.ActionRequest, api.ActionVerdict], ops.Limit(ops.Many))
	ApproveOp = ops.Declare(Ops, "approve", "POST /v1/tasks/{id}/approve", "Approve a task that is awaiting approval.",
		ops.Approve, ops.OfTask("ID"), ops.WithID((*Tasks).Approve))
	RejectOp = ops.Declare(Ops, "reject", "POST /v1/tasks/{id}/reject", "Reject a task that is awaiting approval.",
		ops.Approve, ops.OfTask("ID"), ops.WithID((*Tasks).Reject))
	_ = ops.Declare(Ops, "resolve", "POST /v1/tasks/{id}/resolve", "Resolve a task whose outcome is unknown or whose rollback failed.",
		ops.Approve, ops.OfTask("ID"), ops.WithID((*Tasks).Resolve))
	RollbackOp = ops.Declare(Ops, "rollback", "POST /v1/tasks/{id}/rollback", "Undo a task's effect by running its rollback.",
		ops.Submit, ops.OfTask("ID"), withReason((*Tasks).Rollback))
	RollbackSessionOp = ops.Declare(Ops, "rollback_session", "POST /v1/sessions/{id}/rollback", "Undo a session's steps in reverse order. Returns the task that performs the rollback.",
		ops.Submit, ops.IntoFleet("Body.FleetID"), ops.WithID(sessions.RollbackSession))
	CheckpointOp = ops.Declare(Ops, "save_checkpoint", "POST /v1/tasks/{id}/checkpoint", "Save a checkpoint of a held task for its next holder.",
		ops.Work, ops.OfLeasedTask("ID").As("Body.AgentID"), saveHandler(false))
	_ = ops.Declare(Ops, "save_snapshot", "POST /v1/tasks/{id}/snapshot", "Save a snapshot of the target's state before a held task's effect.",
		ops.Work, ops.OfLeasedTask("ID").As("Body.AgentID"), saveHandler(true))
)

// Operations on retention.
var (
	_ = ops.Declare(Ops, "list_retentions", "GET /v1/retention", "List the fleets' retention settings.",
		ops.View, ops.ByHandler, ops.NoInput((*Tasks).visibleRetentions), ops.StaleReads)
	SetRetentionOp = ops.Declare(Ops, "set_retention", "PUT /v1/fleets/{fleet}/retention", "Set how long a fleet's finished tasks and idempotency keys are kept. Fleet * sets the default.",
		ops.Operate, ops.InFleet("FleetID"), (*Tasks).SetRetention)
	RemoveRetentionOp = ops.Declare(Ops, "remove_retention", "DELETE /v1/fleets/{fleet}/retention", "Reset a fleet's task retention to the default.",
		ops.Operate, ops.InFleet(""), ops.NoOutput((*Tasks).RemoveRetention))
	_ = ops.Declare(Ops, "set_record_retention", "PUT /v1/fleets/{fleet}/record-retention", "Set how long a fleet's audit records stay in the journals. Fleet * sets the default, which also applies to records without a fleet.",
		ops.Operate, ops.InFleet("FleetID"), (*Tasks).SetRecordRetention)
	_ = ops.Declare(Ops, "remove_record_retention", "DELETE /v1/fleets/{fleet}/record-retention", "Reset a fleet's audit record retention to the default.",
		ops.Operate, ops.InFleet(""), ops.NoOutput((*Tasks).RemoveRecordRetention))
)

func withReason[Out any](f func(n *Tasks, ctx context.Context, id, reason string) (Out, error)) func(*Tasks, context.Context, ops.ByID[ReasonBody]) (Out, error) {
	return func(n *Tasks, ctx context.Context, in ops.ByID[ReasonBody]) (Out, error) {
		return f(n, ops.As(ctx, in.Body.By), in.ID, in.Body.Reason)
	}
}

func saveHandler(snapshot bool) func(*Tasks, context.Context, ops.ByID[api.SaveRequest]) (api.Task, error) {
	return func(n *Tasks, ctx context.Context, in ops.ByID[api.SaveRequest]) (api.Task, error) {
		return n.Save(ctx, in.ID, in.Body, snapshot)
	}
}
