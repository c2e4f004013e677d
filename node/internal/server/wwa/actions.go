package wwa

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// actions returns the operations of the Agent Transaction Protocol. It names no path for its action document.
func (f *adapter) actions() []ops.Operation {
	return []ops.Operation{
		withAnyYAML(path("POST", "/actions", ops.Submit, f.submitAction)),
		path("GET", "/actions/{id}", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			return f.actionStatus(ctx, r.Path("id"))
		}),
		path("GET", "/audit", ops.Audit, f.queryAudit),
		path("POST", "/transaction/create-transaction", ops.Work, f.createTransaction),
		path("POST", "/transaction/commit", ops.Work, f.commitTransaction),
		path("POST", "/transaction/rollback", ops.Submit, f.rollBackTransaction),
		path("POST", "/transaction/get-status", ops.View, f.transactionStatus),
	}
}

func (f *adapter) submitAction(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	d, err := decodeAction(body)
	if err != nil {
		return nil, err
	}
	s, err := d.task(body)
	if err := cmp.Or(err, d.checkKey()); err != nil {
		return nil, err
	}
	v := f.submitTask(tasks.AsProbe(ctx), s)
	if isKeyReused(v.Error) {
		if err := f.adoptIDs(ctx, &s, v.Error.Task); err != nil {
			return nil, err
		}
		v = f.submitTask(ctx, s)
	}
	if v.Error != nil {
		return nil, v.Error
	}
	status, err := f.actionStatus(ctx, v.TaskID)
	if err != nil || v.Replayed {
		return status, err
	}
	return created(status), nil
}

func isKeyReused(e *api.Error) bool { return e != nil && e.Code == ledger.KeyReused.String() }

// adoptIDs gives a task the IDs of the first action with its key, if it repeats that action. Under those IDs, the
// ledger recognizes the repeat.
func (f *adapter) adoptIDs(ctx context.Context, s *api.TaskSpec, firstID string) error {
	first, err := tasks.GetOp.Call(ctx, f.table, ops.Wait{ID: firstID})
	if e := problem.FromOrNil(err); e != nil && e.Retry != api.RetryNo {
		return e
	}
	if sameAction(first.Context, s.Context) {
		s.Context = first.Context
		s.SessionID = first.SessionID
	}
	return nil
}

func (f *adapter) submitTask(ctx context.Context, s api.TaskSpec) api.SubmitVerdict {
	v, err := tasks.SubmitOp.Call(ctx, f.table, tasks.Batch[api.TaskSpec]{Items: []api.TaskSpec{s}, By: api.CallerOf(ctx).Name})
	if err != nil {
		return api.SubmitVerdict{Error: problem.From(err)}
	}
	return v[0]
}

// actionStatus returns a task's result and audit entry. Only action_id comes from the submitted document.
func (f *adapter) actionStatus(ctx context.Context, id string) (object, error) {
	t, err := tasks.GetOp.Call(ctx, f.table, ops.Wait{ID: id})
	if err != nil {
		return nil, err
	}
	result := object{"state": t.L7, "completed_at": t.CompletedAt, "duration_seconds": duration(&t), "retry_count": max(0, t.Attempts-1),
		"confirmation": t.Result, "error": orNull(t.LastError)}
	if t.State == "completed" {
		result["error"] = nil
	}
	// A reader of the task needs no access to the audit log, because the entry adds only hashes and the task's own references.
	records, err := f.recordsOf(ctx, t.TaskID)
	return object{"action_id": actionID(&t), "task_id": t.TaskID, "task_state": t.State, "result": result, "audit_entry": auditEntry(&t, records)}, err
}

// actionID returns the ID in a task's action document, or else the task's ID.
func actionID(t *api.Task) string {
	var d actionDocument
	_ = json.Unmarshal(t.Context, &d) // any task can be read, and its context may be any JSON
	return cmp.Or(d.ID, t.TaskID)
}

// duration returns the seconds from a task's creation to its end, or nil if it has not ended.
func duration(t *api.Task) *float64 {
	if t.CompletedAt == nil {
		return nil
	}
	return new(t.CompletedAt.Sub(t.CreatedAt).Seconds())
}

func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
