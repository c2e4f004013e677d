package ops

import (
	"context"
	"encoding/json"
	"reflect"
	"time"

	"github.com/quorate/quorate/node/api"
)

// ofTask is an input with an ID in the path and a body of type B.
type ofTask[B any] struct {
	ID   string `path:"id"`
	Body B
}

// taskID is an input with only an ID in the path.
type taskID struct {
	ID string `path:"id"`
}

// reasonBody is a body with an actor and a reason.
type reasonBody struct {
	Reason string `json:"reason,omitempty"`
	By     string `json:"by,omitempty" doc:"Caller name for the audit log; defaults to the X-Quorate-Actor header, then the remote address"`
}

// settleOne is the body of a request to complete, fail or release one task.
type settleOne struct {
	AgentID string          `json:"agent_id"`
	Epoch   uint64          `json:"epoch"`
	Result  json.RawMessage `json:"result,omitempty"`
	Error   string          `json:"error,omitempty"`
	NoRetry bool            `json:"no_retry,omitempty"`
	InDoubt bool            `json:"in_doubt,omitempty" doc:"With fail: the agent cannot tell whether the effect happened"`
	NotDone bool            `json:"not_done,omitempty" doc:"With fail or release: the effect certainly did not happen, so an exactly_once task needs no verification"`

	RetryAfterSeconds float64 `json:"retry_after_seconds,omitempty" doc:"With fail or release: minimum delay before the next attempt; at most one year"`
}

// SubmitAnswer is the response to a batch of tasks, with one verdict each.
type SubmitAnswer struct {
	Tasks []api.SubmitVerdict `json:"tasks"`
}

type taskQuery struct {
	State          []string `query:"state"`
	FleetID        string   `query:"fleet_id"`
	Action         string   `query:"action"`
	Target         string   `query:"target"`
	AgentID        string   `query:"agent_id"`
	SessionID      string   `query:"session_id"`
	RollbackFailed bool     `query:"rollback_failed"`
	Limit          int      `query:"limit"`
	Cursor         string   `query:"cursor"`
	Last           int      `query:"last"`
}

type taskWait struct {
	ID   string        `path:"id"`
	Wait time.Duration `query:"wait"`
}

func (w *taskWait) lasts() bool { return w.Wait > 0 }

type logWait struct {
	ID    string        `path:"id"`
	After string        `query:"after"`
	Wait  time.Duration `query:"wait"`
}

func (w *logWait) lasts() bool { return w.Wait > 0 }

func taskTable(b Backend) []Operation {
	return []Operation{
		stream[struct{ Body api.TaskSpec }]("POST", "/v1/tasks", "submit", "Submit a task, an array of tasks, or NDJSON. A single task returns 201, or 200 with Idempotent-Replayed if its key was already used. A batch returns 200 with one verdict per task, in order.",
			Submit, reflect.TypeFor[SubmitAnswer]()).fleetScoped().many(Lines),
		row("GET", "/v1/tasks", "list_tasks", "List tasks by shard and age. With last=N, list the N newest tasks, newest first.", Look, func(ctx context.Context, q taskQuery) (api.TaskPage, error) {
			return b.Tasks(ctx, api.TaskFilter{States: q.State, FleetID: q.FleetID, Action: q.Action, Target: q.Target, AgentID: q.AgentID,
				SessionID: q.SessionID, RollbackFailed: q.RollbackFailed, Limit: q.Limit, Cursor: q.Cursor, Last: q.Last})
		}).fleetScoped().read(),
		row("GET", "/v1/tasks/{id}", "get_task", "Get a task, waiting up to ?wait= for it to finish.", Look, func(ctx context.Context, in taskWait) (api.Task, error) {
			return b.Task(ctx, in.ID, in.Wait)
		}).fleetScoped().read(),
		row("GET", "/v1/tasks/{id}/why", "why", "Explain a task's state and what it is waiting for.", Look, func(ctx context.Context, in taskID) (api.Why, error) {
			return b.Why(ctx, in.ID)
		}).fleetScoped(),
		row("POST", "/v1/tasks/{id}/cancel", "cancel", "Cancel a task and notify its holder.", Submit, reasonHandler(b.Cancel)).fleetScoped(),
		row("POST", "/v1/tasks/{id}/cancel_tree", "cancel_tree", "Cancel a task and all its descendants (by parent_task_id). Repeat the request while the response has more set.",
			Submit, reasonHandler(b.CancelTree)).fleetScoped(),
		row("POST", "/v1/sessions/{id}/cancel", "cancel_session", "Cancel a session's unfinished tasks without undoing completed ones. Repeat the request while the response has more set.",
			Submit, func(ctx context.Context, in ofTask[api.SessionCancel]) (api.Cancelled, error) {
				in.Body.By = actorName(ctx, in.Body.By)
				return b.CancelSession(ctx, in.ID, in.Body)
			}).fleetScoped(),
		row("POST", "/v1/tasks/{id}/erase", "erase", "Permanently erase a finished task's payloads. Their digests remain in the audit log.", Operate, reasonHandler(b.Erase)).fleetScoped(),
		row("POST", "/v1/tasks/{id}/retry", "retry", "Retry a failed, cancelled or timed-out task.", Submit, func(ctx context.Context, in ofTask[reasonBody]) (api.Task, error) {
			return b.Retry(ctx, in.ID, actorName(ctx, in.Body.By))
		}).fleetScoped(),
		row("POST", "/v1/tasks/{id}/start", "start", "Mark a held task as running.", Work, claimHandler(b.Start)),
		row("POST", "/v1/tasks/{id}/renew", "renew", "Renew a lease.", Work, claimHandler(b.Renew)),
		row("POST", "/v1/tasks/{id}/progress", "progress", "Report progress and renew the lease.", Work, claimHandler(b.Progress)),
		row("POST", "/v1/tasks/{id}/complete", "complete", "Complete a held task.", Work, settleHandler(b, "complete")),
		row("POST", "/v1/tasks/{id}/fail", "fail", "Fail an attempt. The retry policy determines whether the task runs again. An exactly_once task with a verifier is verified first, unless not_done is set.", Work, settleHandler(b, "fail")),
		row("POST", "/v1/tasks/{id}/release", "release_task", "Return or defer a held task without using an attempt. An exactly_once task is verified first, unless not_done is set.", Work, settleHandler(b, api.VerdictRelease)),
		row("GET", "/v1/tasks/{id}/logs", "task_log", "Get a task's log output. To follow it, set ?wait= and pass the previous response's next value as ?after=. The last 64 KiB per task are kept in memory for up to a day.",
			Look, func(ctx context.Context, in logWait) (api.TaskLog, error) {
				return b.Log(ctx, in.ID, in.After, in.Wait)
			}).fleetScoped(),
		row("POST", "/v1/tasks/{id}/logs", "append_log", "Append to a held task's log output.", Work, func(ctx context.Context, in ofTask[api.LogPiece]) (api.LogKept, error) {
			return b.AppendLog(ctx, in.ID, in.Body)
		}),
	}
}

// actorName returns the actor to record for a request: said, the name in the body, unless it is empty or
// the caller is authenticated.
func actorName(ctx context.Context, said string) string {
	if c := api.CallerOf(ctx); said == "" || c.Proven() {
		return c.Name
	}
	return said
}

// reasonHandler adapts a task operation that takes an actor and a reason.
func reasonHandler[R any](do func(ctx context.Context, id, by, reason string) (R, error)) func(context.Context, ofTask[reasonBody]) (R, error) {
	return func(ctx context.Context, in ofTask[reasonBody]) (R, error) {
		return do(ctx, in.ID, actorName(ctx, in.Body.By), in.Body.Reason)
	}
}

// claimHandler adapts an operation that requires the task's lease.
func claimHandler(do func(context.Context, string, api.Claim) (api.Renewal, error)) func(context.Context, ofTask[api.Claim]) (api.Renewal, error) {
	return func(ctx context.Context, in ofTask[api.Claim]) (api.Renewal, error) { return do(ctx, in.ID, in.Body) }
}

// settleHandler returns a handler that settles one task with the given verdict.
func settleHandler(b Backend, verdict string) func(context.Context, ofTask[settleOne]) (api.SettleVerdict, error) {
	return func(ctx context.Context, in ofTask[settleOne]) (api.SettleVerdict, error) {
		as := verdict
		if in.Body.InDoubt && (verdict == api.VerdictFail || in.Body.NotDone) { // Settle rejects in_doubt combined with not_done
			as = "unknown"
		}
		v, err := b.Settle(ctx, in.Body.AgentID, []api.Settlement{{TaskID: in.ID, AgentID: in.Body.AgentID, Epoch: in.Body.Epoch,
			Verdict: as, Result: in.Body.Result, Error: in.Body.Error, NoRetry: in.Body.NoRetry, NotDone: in.Body.NotDone, RetryAfterSeconds: in.Body.RetryAfterSeconds}})
		if err != nil {
			return api.SettleVerdict{}, err
		}
		if v[0].Error != nil {
			return v[0], v[0].Error
		}
		return v[0], nil
	}
}
