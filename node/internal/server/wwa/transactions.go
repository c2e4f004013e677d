package wwa

// A transaction is a declared action: the cluster records the intent, and the caller performs the action and commits it.

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/firstrun"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// transactionLeaseSeconds is the time from the decision "go" to the commit. The published clients renew no lease.
const transactionLeaseSeconds = 900

func (f *adapter) createTransaction(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	body, err := asDocument(body)
	if err != nil {
		return nil, err
	}
	d, err := decodeAction(body)
	if err != nil {
		return nil, err
	}
	s, err := d.task(body)
	if err == nil && d.Level != "" {
		err = d.checkKey()
	}
	if err != nil {
		return nil, err
	}
	s.Affinity = ""
	s.LeaseSeconds = transactionLeaseSeconds
	// Each request has its own instance ID, so that two processes of one agent never both get "go".
	a := api.ActionRequest{TaskSpec: s, AgentID: cmp.Or(d.Agent, api.CallerOf(ctx).Name), InstanceID: rand.Text()}
	if a.FleetID == "" {
		if a.FleetID, err = agents.SenderFleet(ctx, f.table, a.AgentID); err != nil {
			return nil, err
		}
	}
	if err := f.checkRepeatable(ctx, a); err != nil {
		return nil, err
	}
	v := f.declare(ctx, a)
	if isKeyReused(v.Error) {
		if err := f.adoptIDs(ctx, &a.TaskSpec, v.Error.Task); err != nil {
			return nil, err
		}
		v = f.declare(ctx, a)
	}
	if v.Error != nil && v.Decision != api.DecisionWait {
		return nil, v.Error
	}
	status, err := f.transaction(ctx, v.TaskID)
	if err != nil {
		return nil, err
	}
	status["decision"] = v.Decision
	status["epoch"] = v.Epoch
	if v.Decision == api.DecisionGo {
		status["lease_expires_at"] = v.LeaseExpiresAt
	}
	switch {
	case v.Decision == api.DecisionWait:
		return ops.StatusResponse{Status: http.StatusAccepted, Body: status}, nil
	case v.Decision == api.DecisionGo && !v.Replayed:
		return created(status), nil
	}
	return status, nil
}

// checkRepeatable refuses an action that needs approval and has no key, because no later request could start it.
func (f *adapter) checkRepeatable(ctx context.Context, a api.ActionRequest) error {
	if a.IdempotencyKey != "" || ops.ScopeObject(ctx, &a.FleetID) != nil { // the declaration reports a wrong fleet
		return nil
	}
	service, err := ops.Service[*tasks.Tasks](f.table)
	if err != nil {
		return err
	}
	if approvals, _ := service.ApprovalsFor(ctx, &a); approvals > 0 { // the declaration repeats a refusal
		return problem.Invalid("the transaction needs approval, and therefore requires idempotency_key").
			WithHint("add a key, and repeat the request with it after the approval")
	}
	return nil
}

func (f *adapter) declare(ctx context.Context, a api.ActionRequest) api.ActionVerdict {
	v, err := tasks.DeclareOp.Call(ctx, f.table, tasks.Batch[api.ActionRequest]{Items: []api.ActionRequest{a}, By: api.CallerOf(ctx).Name})
	if err != nil {
		return api.ActionVerdict{Decision: api.DecisionRefused, Error: problem.From(err)}
	}
	return v[0]
}

// asDocument converts a request whose action is a name to an action document. It returns a document unchanged.
func asDocument(body []byte) ([]byte, error) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(body, &fields) != nil || !isString(fields["action"]) {
		return body, nil
	}
	var flat struct {
		actionCall
		Action string `json:"action"`
		Class  string `json:"data_classification"`
	}
	if err := cmp.Or(ops.DecodeLenient(body, &flat), checkSpelling("", body), checkSpelling("action.", body)); err != nil {
		return nil, err
	}
	if flat.Class != "" {
		return nil, problem.Invalid("data_classification belongs in compliance")
	}
	verb, target, _ := strings.Cut(flat.Action, ":")
	call := object{"verb": verb, "target": cmp.Or(flat.Target, target), "description": flat.Description}
	if flat.Parameters != nil {
		call["parameters"] = flat.Parameters
	}
	maps.DeleteFunc(fields, func(name string, _ json.RawMessage) bool {
		return name != "atp_version" && name != "action_id" && !slices.Contains(documentFields[""], name)
	})
	fields["action"] = encoded(call)
	return encoded(fields), nil
}

// transactionRequest names a transaction, and has the fields of its commit or rollback.
type transactionRequest struct {
	ID       string          `json:"transaction_id"`
	TaskID   string          `json:"task_id"`
	Key      string          `json:"idempotency_key"`
	ActionID string          `json:"action_id"`
	Fleet    string          `json:"fleet_id"`
	Agent    string          `json:"agent_id"`
	Epoch    uint64          `json:"epoch"`
	Result   json.RawMessage `json:"result"`
	Reason   string          `json:"reason"`
}

// findTransaction returns the task of a transaction.
func (f *adapter) findTransaction(ctx context.Context, in *transactionRequest) (api.Task, error) {
	if id := cmp.Or(in.ID, in.TaskID); id != "" {
		return tasks.GetOp.Call(ctx, f.table, ops.Wait{ID: id})
	}
	key := cmp.Or(in.Key, in.ActionID)
	if key == "" {
		return api.Task{}, problem.Invalid("the request requires transaction_id or idempotency_key")
	}
	page, err := tasks.ListOp.Call(ctx, f.table, api.TaskFilter{FleetID: in.Fleet, IdempotencyKey: key})
	if err != nil {
		return api.Task{}, err
	}
	if len(page.Tasks) == 0 && in.Fleet == "" {
		if page, err = tasks.ListOp.Call(ctx, f.table, api.TaskFilter{Key: key}); err != nil {
			return api.Task{}, err
		}
		caller := api.CallerOf(ctx).Name
		page.Tasks = slices.DeleteFunc(page.Tasks, func(t api.Task) bool { return t.SubmittedBy != caller })
	}
	if len(page.Tasks) != 1 {
		return api.Task{}, problem.NoTask(key).WithHint("send the transaction_id, or the idempotency_key and the fleet_id")
	}
	return page.Tasks[0], nil
}

// transaction returns the status of an action, with the members that name it and its state.
func (f *adapter) transaction(ctx context.Context, id string) (object, error) {
	status, err := f.actionStatus(ctx, id)
	if err != nil {
		return nil, err
	}
	status["transaction_id"] = id
	status["status"] = status["result"].(object)["state"]
	return status, nil
}

func (f *adapter) transactionStatus(ctx context.Context, _ *ops.Request, in transactionRequest) (any, error) {
	t, err := f.findTransaction(ctx, &in)
	if err != nil {
		return nil, err
	}
	return f.transaction(ctx, t.TaskID)
}

func (f *adapter) commitTransaction(ctx context.Context, _ *ops.Request, in transactionRequest) (any, error) {
	t, err := f.findTransaction(ctx, &in)
	if err != nil {
		return nil, err
	}
	if t.SelfLeased { // only the declaring agent ever holds it
		in.Agent = cmp.Or(in.Agent, t.AgentID)
		in.Epoch = cmp.Or(in.Epoch, t.Epoch)
	}
	if t.SelfLeased && !firstrun.HasStarted(&t) {
		return nil, problem.Invalid("the transaction is " + t.State + " and has not started").
			WithHint(`repeat create-transaction until its decision is "go"`)
	}
	s := api.Settlement{TaskID: t.TaskID, AgentID: in.Agent, Epoch: in.Epoch, Verdict: api.VerdictComplete, Result: in.Result}
	if _, err := agents.SettleTask(ctx, f.table, s); err != nil {
		return nil, err
	}
	return f.transaction(ctx, t.TaskID)
}

func (f *adapter) rollBackTransaction(ctx context.Context, _ *ops.Request, in transactionRequest) (any, error) {
	t, err := f.findTransaction(ctx, &in)
	if err != nil {
		return nil, err
	}
	request := ops.ID(t.TaskID, tasks.ReasonBody{Reason: in.Reason})
	open := slices.Contains([]string{"submitted", "awaiting_approval", "ready", "assigned", "running"}, t.State)
	cancellable := open && (!firstrun.HasStarted(&t) || len(t.Rollback) > 0) // otherwise the rollback's error must leave the task unchanged
	if cancellable || firstrun.AwaitsVerifier(&t) {
		if t, err = tasks.CancelOp.Call(ctx, f.table, request); err != nil {
			return nil, err
		}
	}
	neverRan := t.State == "cancelled" && !firstrun.HasStarted(&t)
	if !neverRan && !firstrun.AwaitsVerifier(&t) {
		if _, err := tasks.RollbackOp.Call(ctx, f.table, request); err != nil {
			return nil, err
		}
	}
	return f.transaction(ctx, t.TaskID)
}
