package wwa

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

var guaranteeLevels = map[string]string{"best_effort": "atp-1", "at_least_once": "atp-2", "exactly_once": "atp-3"}

// recordsOf returns the audit records of a task. The caller must have access to the task, or to one of the records.
func (f *adapter) recordsOf(ctx context.Context, taskID string) (records []api.Record, _ error) {
	q := api.AuditFilter{TaskID: taskID, Shard: -1, Limit: api.MaxPage}
	for more := true; more; more = q.Cursor != "" {
		page, err := audit.ListOp.Unchecked(ctx, f.table, q)
		if err != nil {
			return nil, err
		}
		records = append(records, page.Records...)
		q.Cursor = page.NextCursor
	}
	return records, nil
}

// isRefusal reports whether a record is the rules' refusal of an action.
func isRefusal(r *api.Record) bool { return r.Verb == ledger.VerbCompliance && r.Code != "" }

// auditEntry returns the entry of section 7 for the record that put a task into its state, or nil if it is archived.
func auditEntry(t *api.Task, records []api.Record) object {
	var record api.Record
	var previous, last string // hashes
	evidence := map[string]string{}
	for _, r := range records {
		// A lease may have no record, and the task may have changed since it was read.
		changed := r.To != r.From && (r.To == t.State || record.To != t.State && !r.Time.After(t.UpdatedAt))
		if changed || t.State == "" && isRefusal(&r) {
			record = r
			previous = last
		}
		last = "sha256:" + r.Hash
		if r.Verb == ledger.VerbCompliance {
			maps.Copy(evidence, compliance.EvidenceOf(r.Evidence))
		}
	}
	if record.Hash == "" {
		return nil
	}
	var approvers []string
	for _, c := range t.ApprovedBy {
		approvers = append(approvers, c.By)
	}
	if len(approvers) > 0 && evidence[compliance.SignOff] != "" {
		evidence[compliance.SignOff] = compliance.Present
	}
	var terms api.Compliance
	_ = json.Unmarshal(t.Compliance, &terms) // absent, or validated at submission
	return object{"audit_id": fmt.Sprintf("%d:%d", record.Shard, record.Seq), "action_id": actionID(t), "timestamp": record.Time,
		"agent_id": orNull(t.AgentID), "session_id": orNull(t.SessionID), "verb": t.Action, "target": t.Target,
		"guarantee_level": guaranteeLevels[t.Guarantee], "result_state": t.L7, "duration_seconds": duration(t),
		"human_approver": orNull(strings.Join(approvers, ", ")), "regulation_refs": append([]string{}, terms.Regulations...),
		"hash": "sha256:" + record.Hash, "previous_hash": orNull(previous), "task_id": t.TaskID, "evidence": evidence}
}

// recordedTask returns what a task's audit records say about it. Its state is empty if the rules refused it.
func recordedTask(records []api.Record) api.Task {
	var t api.Task
	var terms api.Compliance
	for _, r := range records {
		t.TaskID = r.TaskID
		if r.Verb == ledger.VerbApprove && r.Code == "" {
			t.ApprovedBy = append(t.ApprovedBy, api.Consent{By: cmp.Or(r.Approver, r.Actor)})
		}
		refused := isRefusal(&r) && t.State == ""
		if r.To == r.From && !refused {
			continue
		}
		state, err := ledger.ParseState(r.To)
		if refused {
			state = ledger.StateFailed
		} else if err != nil { // a state of a later release, or none after a deletion
			continue
		}
		if t.CreatedAt.IsZero() {
			t.CreatedAt = r.Time
			t.TaskSpec = api.TaskSpec{Action: r.Action, Target: r.Target, Guarantee: r.Guarantee}
			terms.Regulations = slices.Clone(r.RegulationRefs)
		}
		t.SessionID = cmp.Or(t.SessionID, r.SessionID)
		t.AgentID = cmp.Or(r.AgentID, t.AgentID)
		t.State = r.To
		t.L7 = state.L7()
		t.UpdatedAt = r.Time
		t.CompletedAt = nil
		if state.Terminal() {
			t.CompletedAt = &r.Time
		}
	}
	t.Compliance = encoded(terms)
	return t
}
