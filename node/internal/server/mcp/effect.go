package mcp

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	taskspec "github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// taskFields are the arguments that submit_task and declare_effect share.
type taskFields struct {
	Me             string          `json:"me"`
	Lease          string          `json:"lease"`
	Do             string          `json:"do"`
	Key            string          `json:"key"`
	Input          json.RawMessage `json:"input"`
	Verify         string          `json:"verify"`
	VerifyBy       string          `json:"verify_by"`
	AttemptTimeout float64         `json:"attempt_timeout_seconds"`
	Class          string          `json:"data_classification"`
}

// attemptProperties is the schema of the optional taskFields.
const attemptProperties = `"lease":{"type":"string","description":"of the task you are doing"},` +
	`"verify":{"type":"string","description":"action:target that checks whether it happened"},` +
	`"verify_by":{"type":"string","description":"person who decides whether it happened"},` +
	`"attempt_timeout_seconds":{"type":"number"},"data_classification":{"type":"string"}`

// spec returns the task that the arguments describe. Only exactly_once tasks are verified, so naming a
// verifier makes the task exactly_once.
func (in *taskFields) spec() (t api.TaskSpec, err error) {
	t = api.TaskSpec{Input: in.Input, IdempotencyKey: in.Key, AttemptTimeoutSeconds: in.AttemptTimeout}
	if err := taskspec.Classify(&t, in.Class); err != nil {
		return t, err
	}
	if t.Action, t.Target, err = capability(in.Do); err != nil || in.Verify == "" && in.VerifyBy == "" {
		return t, err
	}
	hook := api.Hook{Person: in.VerifyBy}
	hook.Action, hook.Target, _ = strings.Cut(in.Verify, ":")
	t.Guarantee = "exactly_once"
	t.Verify, err = json.Marshal(hook)
	return t, err
}

// next maps each decision to an instruction for the model.
var next = map[string]string{
	api.DecisionGo:         "do it now, once, then call finish_task. If you already began under this lease, do not repeat it",
	api.DecisionDone:       "it already happened: do not do it again",
	api.DecisionWait:       "a person must approve it: call declare_effect again later with the same key",
	api.DecisionInProgress: "another agent is doing it: call again later with the same key",
	api.DecisionUnknown:    nextIfUnknown,
}

func (s *server) declare(ctx context.Context, in *taskFields) (any, error) {
	spec, err := in.spec()
	if err != nil {
		return nil, err
	}
	if ctx, err = s.placeUnderCreator(ctx, in, &spec); err != nil {
		return nil, err
	}
	spec.Guarantee = "exactly_once"
	send := s.sendEffect
	if spec.Verify == nil {
		send = s.sendWithoutVerifier
	}
	x, err := send(ctx, api.ActionRequest{AgentID: in.Me, TaskSpec: spec})
	if err != nil {
		return nil, err
	}
	if x.Error != nil && next[x.Decision] == "" { // in_progress and unknown are results, not errors
		return nil, x.Error
	}
	out := toolOutput{Decision: x.Decision, TaskID: x.TaskID, Result: x.Result, Next: next[x.Decision], AttemptTimeout: x.AttemptTimeoutSeconds}
	if x.Decision == api.DecisionWait && x.State == "submitted" {
		out.Next = "it is not due yet: call declare_effect again later, with the same key"
	}
	if x.Decision == api.DecisionWait && x.State == "unknown" {
		out.Next = "its verifier is checking whether it happened before a restore: call declare_effect again later, with the same key"
	}
	if x.Decision != api.DecisionGo {
		return out, nil
	}
	return s.extendLease(ctx, lease{x.TaskID, in.Me, x.Epoch}, out)
}

func (s *server) sendEffect(ctx context.Context, r api.ActionRequest) (api.ActionVerdict, error) {
	v, err := tasks.DeclareOp.Call(ctx, s.table, tasks.Batch[api.ActionRequest]{Items: []api.ActionRequest{r}, By: api.CallerOf(ctx).Name})
	if err != nil {
		return api.ActionVerdict{}, err
	}
	return v[0], nil
}

// Default verifiers for an effect that does not name one. Earlier releases always used verifyByCheck.
const (
	verifyByAnyPerson = `{"person":"*"}`
	verifyByCheck     = `{"action":"check"}`
)

// sendWithoutVerifier declares an effect that names no verifier. By default, a person verifies it. For
// compatibility, a check task verifies it if an agent is registered for check:TARGET. If the idempotency key
// already exists, the effect keeps its stored verifier.
func (s *server) sendWithoutVerifier(ctx context.Context, r api.ActionRequest) (api.ActionVerdict, error) {
	checkers, err := directory.ListOp.Call(ctx, s.table, api.AgentFilter{Action: "check", Target: r.Target})
	if err != nil {
		return api.ActionVerdict{}, err
	}
	r.Verify = json.RawMessage(verifyByAnyPerson)
	for i := range checkers.Agents {
		if slices.ContainsFunc(checkers.Agents[i].Capabilities, func(c api.Capability) bool { return c.Action == "check" && (c.Target == r.Target || c.Target == "*") }) {
			r.Verify = json.RawMessage(verifyByCheck)
		}
	}
	x, err := s.sendEffect(ctx, r)
	if err == nil && x.Error != nil && x.Error.Code == "idempotency_key_reused" {
		if stored, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: x.TaskID}); err == nil {
			r.Verify = stored.Verify
			return s.sendEffect(ctx, r)
		}
	}
	if err != nil || x.Error == nil || x.Error.Code != "idempotency_key_reused" && x.Error.Code != "upgrade_not_finished" {
		return x, err
	}
	// An older node is still running, or the task was evicted and its verifier is unknown. Try the other default.
	if string(r.Verify) == verifyByCheck {
		r.Verify = json.RawMessage(verifyByAnyPerson)
	} else {
		r.Verify = json.RawMessage(verifyByCheck)
	}
	return s.sendEffect(ctx, r)
}
