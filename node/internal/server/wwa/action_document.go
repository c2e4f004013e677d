package wwa

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/yamlfile"
)

// actionDocument is an action in section 6 of the Agent Transaction Protocol.
type actionDocument struct {
	Version    string           `json:"atp_version"`
	ID         string           `json:"action_id"`
	Key        string           `json:"idempotency_key"`
	Level      string           `json:"guarantee_level"`
	Agent      string           `json:"agent_id"`
	Session    string           `json:"session_id"`
	Fleet      string           `json:"fleet_id"`
	Approver   string           `json:"human_approver"`
	Action     actionCall       `json:"action"`
	Reversible bool             `json:"reversible"`
	Rollback   *actionCall      `json:"rollback"`
	Deadline   string           `json:"deadline"`
	Retry      *api.RetryPolicy `json:"retry_policy"`
	Compliance struct {
		api.Compliance
		SignOff   bool   `json:"sign_off_required"`
		SignOffBy string `json:"sign_off_by"`
	} `json:"compliance"`
}

type actionCall struct {
	Verb        string          `json:"verb"`
	Target      string          `json:"target"`
	Description string          `json:"description"`
	Parameters  json.RawMessage `json:"parameters"`
}

// withAnyYAML keeps the released behaviour of the route for action documents, which differs from [ops.AsJSON]: it
// accepts YAML that starts like JSON, and answers invalid YAML with status 422.
func withAnyYAML(o ops.Operation) ops.Operation {
	run := o.Run
	o.Run = func(ctx context.Context, r *ops.Request) (any, error) {
		body, err := r.Body()
		if err != nil {
			return nil, err
		}
		if !json.Valid(body) && len(bytes.TrimSpace(body)) > 0 {
			if body, err = yamlfile.Data(body); err != nil {
				return nil, problem.Invalid(fmt.Sprintf("the action document is neither JSON nor YAML: %v", err))
			}
		}
		r.Body = func() ([]byte, error) { return body, nil }
		return run(ctx, r)
	}
	return o
}

// decodeAction decodes an action document, which may be incomplete.
func decodeAction(body []byte) (*actionDocument, error) {
	d := new(actionDocument)
	if err := ops.DecodeLenient(body, d); err != nil {
		return nil, problem.From(err).WithHint("see section 6 of the Agent Transaction Protocol; in YAML, quote IDs and versions")
	}
	if major, _, _ := strings.Cut(d.Version, "."); major != "" && major != "1" {
		return nil, problem.Invalid(fmt.Sprintf("atp_version %.40q is not supported; use 1.0.0", d.Version))
	}
	return d, checkSpelling("", body)
}

// task converts the document, whose JSON is body, to a task.
func (d *actionDocument) task(body []byte) (s api.TaskSpec, err error) {
	deadline, err := parseDeadline(d.Deadline)
	if err != nil {
		return s, err
	}
	if d.Action.Verb == "" || d.Action.Target == "" {
		return s, problem.Invalid("an action document requires action.verb and action.target")
	}
	s = api.TaskSpec{FleetID: d.Fleet, SessionID: d.Session, Action: d.Action.Verb, Target: d.Action.Target, Description: d.Action.Description,
		Input: d.Action.Parameters, Context: actionContext(body), Guarantee: d.Level, IdempotencyKey: cmp.Or(d.Key, d.ID),
		Reversible: d.Reversible, Deadline: deadline, RetryPolicy: d.Retry, Approval: d.approval()}
	if d.Agent != "" {
		s.Affinity = api.AgentAffinity + d.Agent
	}
	if r := d.Rollback; r != nil {
		s.Rollback = encoded(api.Hook{Action: r.Verb, Target: r.Target, Input: r.Parameters})
	}
	if c := d.Compliance.Compliance; c.Classification != "" || len(c.Regulations) > 0 {
		s.Compliance = encoded(c)
	}
	return s, nil
}

// checkKey requires a key, which makes it safe to send the document again. A best-effort action needs none.
func (d *actionDocument) checkKey() error {
	if level, _ := ledger.ParseGuarantee(d.Level); d.Key == "" && d.ID == "" && level != ledger.BestEffort {
		return problem.Invalid("an action document requires idempotency_key or action_id, so that resending it is safe")
	}
	return nil
}

// approvers returns the people that the document names.
func (d *actionDocument) approvers() []string {
	return slices.Compact(slices.DeleteFunc([]string{d.Approver, d.Compliance.SignOffBy}, func(name string) bool { return name == "" }))
}

// approval returns the approvals that the document asks for. Every person that it names has yet to approve.
func (d *actionDocument) approval() json.RawMessage {
	named := d.approvers()
	level, _ := ledger.ParseGuarantee(d.Level) // the submission rejects an unknown one
	if len(named) == 0 && !d.Compliance.SignOff && level != ledger.ExactlyOnce {
		return nil
	}
	return encoded(api.Approval{Approvers: max(1, len(named)), Allowed: named})
}

// actionContext returns the document for the task's context, where published rules read it. It omits the claimed
// result, and the times, which may differ when a client sends the action again.
func actionContext(body []byte) json.RawMessage {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(body, &fields) // the caller has decoded it
	for _, name := range []string{"result", "audit_entry", "created_at", "deadline"} {
		delete(fields, name)
	}
	return encoded(fields)
}

// sameAction reports whether two contexts differ only in IDs, which a client may generate for each request.
func sameAction(a, b json.RawMessage) bool { return bytes.Equal(withoutIDs(a), withoutIDs(b)) }

func withoutIDs(document json.RawMessage) json.RawMessage {
	var fields map[string]any
	d := json.NewDecoder(bytes.NewReader(document))
	d.UseNumber()
	_ = d.Decode(&fields) // any other context becomes null, which equals no document
	for _, name := range []string{"action_id", "idempotency_key", "session_id"} {
		delete(fields, name)
	}
	compliance, _ := fields["compliance"].(map[string]any)
	delete(compliance, "audit_trail_id")
	return encoded(fields)
}

// encoded returns the JSON of a value that was decoded from JSON, and therefore encodes.
func encoded(v any) json.RawMessage {
	b, _ := json.Marshal(v)
	return b
}
