package ops

import (
	"context"
	"encoding/json"
	"reflect"
	"time"

	"github.com/quorate/quorate/node/api"
)

// ofTask names the task in the path, with a body of type B.
type ofTask[B any] struct {
	ID   string `path:"id"`
	Body B
}

// taskID names a task, and nothing else.
type taskID struct {
	ID string `path:"id"`
}

// reasonBody is who asks for something, and why.
type reasonBody struct {
	Reason string `json:"reason,omitempty"`
	By     string `json:"by,omitempty" doc:"Who asks; default the X-Quorate-Actor header, else the remote address"`
}

// settleOne is the end of a held task.
type settleOne struct {
	AgentID string          `json:"agent_id"`
	Epoch   uint64          `json:"epoch"`
	Result  json.RawMessage `json:"result,omitempty"`
	Error   string          `json:"error,omitempty"`
	NoRetry bool            `json:"no_retry,omitempty"`
	InDoubt bool            `json:"in_doubt,omitempty" doc:"fail: it can't tell whether the effect happened"`
	NotDone bool            `json:"not_done,omitempty" doc:"fail, release: the effect certainly did not happen, so an exactly_once task needs no verification"`

	RetryAfterSeconds float64 `json:"retry_after_seconds,omitempty" doc:"fail, release: the next attempt starts no sooner than this; at most a year"`
}

// SubmitAnswer has a verdict for each of many tasks.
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
		stream[struct{ Body api.TaskSpec }]("POST", "/v1/tasks", "submit", "Declare a task, an array of tasks, or NDJSON. One: 201, or 200 with Idempotent-Replayed when its key is known. Many: 200 with a verdict each, in order.",
			Submit, reflect.TypeFor[SubmitAnswer]()).bound().many(Lines),
		row("GET", "/v1/tasks", "list_tasks", "List tasks by shard and age, or with last=N the newest ones, the newest first.", Look, func(ctx context.Context, q taskQuery) (api.TaskPage, error) {
			return b.Tasks(ctx, api.TaskFilter{States: q.State, FleetID: q.FleetID, Action: q.Action, Target: q.Target, AgentID: q.AgentID,
				SessionID: q.SessionID, RollbackFailed: q.RollbackFailed, Limit: q.Limit, Cursor: q.Cursor, Last: q.Last})
		}).bound().read(),
		row("GET", "/v1/tasks/{id}", "get_task", "Read a task, waiting up to ?wait= for its end.", Look, func(ctx context.Context, in taskWait) (api.Task, error) {
			return b.Task(ctx, in.ID, in.Wait)
		}).bound().read(),
		row("GET", "/v1/tasks/{id}/why", "why", "Say where a task stands and what it waits for.", Look, func(ctx context.Context, in taskID) (api.Why, error) {
			return b.Why(ctx, in.ID)
		}).bound(),
		row("POST", "/v1/tasks/{id}/cancel", "cancel", "End a task; its holder is told to stop.", Submit, reasoned(b.Cancel)).bound(),
		row("POST", "/v1/tasks/{id}/cancel_tree", "cancel_tree", "End a task and all that were made for it (parent_task_id), however far down. Ask again while the answer says more.",
			Submit, reasoned(b.CancelTree)).bound(),
		row("POST", "/v1/sessions/{id}/cancel", "cancel_session", "End the open tasks of a session; what has happened stays. Ask again while the answer says more.",
			Submit, func(ctx context.Context, in ofTask[api.SessionCancel]) (api.Cancelled, error) {
				in.Body.By = by(ctx, in.Body.By)
				return b.CancelSession(ctx, in.ID, in.Body)
			}).bound(),
		row("POST", "/v1/tasks/{id}/erase", "erase", "Take the payload out of an ended task for ever; its digests in the audit log stay.", Operate, reasoned(b.Erase)).bound(),
		row("POST", "/v1/tasks/{id}/retry", "retry", "Make a failed, cancelled or timed out task ready again.", Submit, func(ctx context.Context, in ofTask[reasonBody]) (api.Task, error) {
			return b.Retry(ctx, in.ID, by(ctx, in.Body.By))
		}).bound(),
		row("POST", "/v1/tasks/{id}/start", "start", "Mark a held task running.", Work, claimed(b.Start)),
		row("POST", "/v1/tasks/{id}/renew", "renew", "Prolong a lease.", Work, claimed(b.Renew)),
		row("POST", "/v1/tasks/{id}/progress", "progress", "Report progress and prolong the lease.", Work, claimed(b.Progress)),
		row("POST", "/v1/tasks/{id}/complete", "complete", "End a held task well.", Work, settled(b, "complete")),
		row("POST", "/v1/tasks/{id}/fail", "fail", "End an attempt; the retry policy decides about another. An exactly_once task with a verifier is verified first, unless not_done is set.", Work, settled(b, "fail")),
		row("POST", "/v1/tasks/{id}/release", "release_task", "Give a held task back, or defer it, without using an attempt. An exactly_once task is verified first, unless not_done is set.", Work, settled(b, api.VerdictRelease)),
		row("GET", "/v1/tasks/{id}/logs", "task_log", "Read the last of what the work on a task wrote, waiting up to ?wait= for more than the answer before had (?after= its next). It is kept in memory: the last 64 KiB of a task, for a day at most.",
			Look, func(ctx context.Context, in logWait) (api.TaskLog, error) {
				return b.Log(ctx, in.ID, in.After, in.Wait)
			}).bound(),
		row("POST", "/v1/tasks/{id}/logs", "append_log", "Show those who look on what the work on a held task writes.", Work, func(ctx context.Context, in ofTask[api.LogPiece]) (api.LogKept, error) {
			return b.AppendLog(ctx, in.ID, in.Body)
		}),
	}
}

// by is who asks: the caller, if that is proven, or else as a body says.
func by(ctx context.Context, said string) string {
	if c := api.CallerOf(ctx); said == "" || c.Proven() {
		return c.Name
	}
	return said
}

// reasoned does what a person or program asks of a task, with a reason.
func reasoned[R any](do func(ctx context.Context, id, by, reason string) (R, error)) func(context.Context, ofTask[reasonBody]) (R, error) {
	return func(ctx context.Context, in ofTask[reasonBody]) (R, error) {
		return do(ctx, in.ID, by(ctx, in.Body.By), in.Body.Reason)
	}
}

// claimed does what the holder of a task asks.
func claimed(do func(context.Context, string, api.Claim) (api.Renewal, error)) func(context.Context, ofTask[api.Claim]) (api.Renewal, error) {
	return func(ctx context.Context, in ofTask[api.Claim]) (api.Renewal, error) { return do(ctx, in.ID, in.Body) }
}

// settled ends one held task.
func settled(b Backend, verdict string) func(context.Context, ofTask[settleOne]) (api.SettleVerdict, error) {
	return func(ctx context.Context, in ofTask[settleOne]) (api.SettleVerdict, error) {
		as := verdict
		if in.Body.InDoubt && (verdict == api.VerdictFail || in.Body.NotDone) { // Settle rejects the latter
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
