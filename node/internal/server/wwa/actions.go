package wwa

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

var guaranteeLevels = map[string]string{"best_effort": "atp-1", "at_least_once": "atp-2", "exactly_once": "atp-3"}

// actions returns the operations of the Agent Transaction Protocol, which specifies documents but no paths.
func (f *adapter) actions() []ops.Operation {
	return []ops.Operation{
		path("POST", "/actions", ops.Submit, f.submitAction),
		path("GET", "/actions/{id}", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			return f.actionStatus(ctx, r.Path("id"))
		}),
	}
}

func (f *adapter) submitAction(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	s, err := parseAction(body)
	if err != nil {
		return nil, err
	}
	v := f.submitTask(ctx, s)
	if v.Error != nil && v.Error.Code == ledger.KeyReused.String() {
		// Under the first document's IDs, the ledger recognizes a repeat.
		first, err := tasks.GetOp.Call(ctx, f.table, ops.Wait{ID: v.Error.Task})
		if e := problem.FromOrNil(err); e != nil && e.Retry != api.RetryNo {
			return nil, e
		}
		if sameAction(first.Context, s.Context) {
			s.Context = first.Context
			s.SessionID = first.SessionID
			v = f.submitTask(ctx, s)
		}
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
	var d actionDocument
	_ = json.Unmarshal(t.Context, &d) // any task can be read, and its context may be any JSON
	actionID := cmp.Or(d.ID, t.TaskID)
	result := object{"state": t.L7, "completed_at": t.CompletedAt, "duration_seconds": duration(&t), "retry_count": max(0, t.Attempts-1),
		"confirmation": t.Result, "error": orNull(t.LastError)}
	if t.State == "completed" {
		result["error"] = nil
	}
	entry, err := f.auditEntry(ctx, &t, actionID)
	return object{"action_id": actionID, "task_id": t.TaskID, "task_state": t.State, "result": result, "audit_entry": entry}, err
}

// auditEntry returns the entry of section 7 for the record that put a task into its state, or nil if it is archived.
// A reader of the task needs no access to the audit log for it, because it adds only the record's ID and hashes.
func (f *adapter) auditEntry(ctx context.Context, t *api.Task, actionID string) (object, error) {
	var record api.Record
	var previous, last string // hashes
	q := api.AuditFilter{TaskID: t.TaskID, Shard: -1, Limit: api.MaxPage}
	for more := true; more; more = q.Cursor != "" {
		page, err := audit.ListOp.Unchecked(ctx, f.table, q)
		if err != nil {
			return nil, err
		}
		for _, r := range page.Records {
			// A lease may have no record, and the task may have changed since it was read.
			if r.To != r.From && (r.To == t.State || record.To != t.State && !r.Time.After(t.UpdatedAt)) {
				record = r
				previous = last
			}
			last = "sha256:" + r.Hash
		}
		q.Cursor = page.NextCursor
	}
	if record.Hash == "" {
		return nil, nil
	}
	var approvers []string
	for _, c := range t.ApprovedBy {
		approvers = append(approvers, c.By)
	}
	var terms api.Compliance
	_ = json.Unmarshal(t.Compliance, &terms) // absent, or validated at submission
	return object{"audit_id": fmt.Sprintf("%d:%d", record.Shard, record.Seq), "action_id": actionID, "timestamp": record.Time,
		"agent_id": orNull(t.AgentID), "session_id": orNull(t.SessionID), "verb": t.Action, "target": t.Target,
		"guarantee_level": guaranteeLevels[t.Guarantee], "result_state": t.L7, "duration_seconds": duration(t),
		"human_approver": orNull(strings.Join(approvers, ", ")), "regulation_refs": append([]string{}, terms.Regulations...),
		"hash": "sha256:" + record.Hash, "previous_hash": orNull(previous)}, nil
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
