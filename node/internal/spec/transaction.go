package spec

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/problem"
)

// HookRetries is the default retry limit of a verify or rollback task.
const HookRetries = 10

// UndoRetries is the default for an undo task. It lasts about a quarter of an hour.
const UndoRetries = 20

// termFields holds the JSON fields of a task that the cluster interprets.
type termFields struct {
	verify, rollback api.Hook
	approval         api.Approval
	compliance       api.Compliance
}

// noTermFields is shared by all plain tasks and must not be modified. Sharing it saves about a
// fifth of the allocations in a task's lifecycle.
var noTermFields termFields

func parseTermFields(s *api.TaskSpec) (*termFields, *api.Error) {
	if len(s.Verify)+len(s.Rollback)+len(s.Approval)+len(s.Compliance) == 0 {
		return &noTermFields, nil
	}
	t := new(termFields)
	for _, f := range []struct {
		name string
		raw  json.RawMessage
		into any
	}{{"verify", s.Verify, &t.verify}, {"rollback", s.Rollback, &t.rollback}, {"approval", s.Approval, &t.approval}, {"compliance", s.Compliance, &t.compliance}} {
		if e := strictField(f.name, f.raw, f.into); e != nil {
			return nil, e
		}
	}
	return t, nil
}

// ParseTerms parses a task's terms, such as its hooks and approval requirements. The result has is false for
// a plain task, which has no terms.
func (l *Limits) ParseTerms(s *api.TaskSpec, spec *task.Spec) (m task.Terms, has bool, e *api.Error) {
	f, e := parseTermFields(s)
	if e != nil {
		return m, false, e
	}
	if e := l.parseVerify(&m, s, f.verify); e != nil {
		return m, false, e
	}
	if s.AttemptTimeoutSeconds != 0 && !Between(s.AttemptTimeoutSeconds, MinLease, MaxDelay) {
		return m, false, problem.Invalid(fmt.Sprintf("attempt_timeout_seconds %g must be between %g and one year", s.AttemptTimeoutSeconds, MinLease.Seconds()))
	}
	m.AttemptMillis = int64(s.AttemptTimeoutSeconds * 1000)
	if !onlyFailsSession(f.rollback) {
		if m.Rollback, e = l.hook("rollback", s.Rollback, f.rollback, s.Target); e != nil {
			return m, false, e
		}
	}
	if e := parseRollback(&m, f.rollback, spec); e != nil {
		return m, false, e
	}
	if e := parseApproval(&m, f.approval, len(s.Approval) > 0); e != nil {
		return m, false, e
	}
	m.Regulations, m.Classification = f.compliance.Regulations, f.compliance.Classification
	if len(m.Regulations) > task.MaxRegulations {
		return m, false, problem.InvalidTerms.Errorf("compliance lists %d regulations; the limit is %d", len(m.Regulations), task.MaxRegulations)
	}
	if e := CheckNames("data_classification", m.Classification); e != nil {
		return m, false, e
	}
	if e := CheckNames("a regulation", m.Regulations...); e != nil {
		return m, false, e
	}
	switch s.OnDependencyFailure {
	case "", "fail":
	case "skip":
		m.SkipDependents = true
	default:
		return m, false, problem.InvalidTerms.Errorf("on_dependency_failure %q: want fail or skip", s.OnDependencyFailure)
	}
	if len(s.Snapshot) > task.MaxSnapshotBytes {
		return m, false, problem.PayloadTooLarge("snapshot", len(s.Snapshot), task.MaxSnapshotBytes).
			WithHint("store it elsewhere and attach a reference")
	}
	m.Snapshot = s.Snapshot
	if m.Limit, e = l.parseLimit(s.Limit, spec.Fleet); e != nil {
		return m, false, e
	}
	if spec.Guarantee == ledger.ExactlyOnce {
		if e := CheckExactlyOnce(spec, &m); e != nil {
			return m, false, e
		}
	}
	has = spec.Guarantee == ledger.ExactlyOnce || len(s.After)+len(s.Verify)+len(s.Rollback)+len(s.Approval)+len(s.Compliance)+len(s.Snapshot) > 0 || m.SkipDependents || m.AttemptMillis > 0 || m.Limit != nil
	return m, has, nil
}

// parseVerify parses the verify hook, the human verifier, or both.
func (l *Limits) parseVerify(m *task.Terms, s *api.TaskSpec, h api.Hook) (e *api.Error) {
	if m.Verifier, h.Person = h.Person, ""; m.Verifier != "" {
		if e := CheckName(problem.InvalidTerms.Errorf, "verify.person", m.Verifier); e != nil {
			return e
		}
		if m.Verifier != task.AnyVerifier && strings.Contains(m.Verifier, "*") {
			return problem.InvalidTerms.Errorf("verify.person %q: use one person's name, or * for any approver", m.Verifier)
		}
		if h.Action == "" && h.Target == "" && h.Input == nil && h.MaxRetries == nil && h.LeaseSeconds == 0 {
			return nil
		}
	}
	m.Verify, e = l.hook("verify", s.Verify, h, s.Target)
	return e
}

// CheckExactlyOnce checks that an exactly_once task has an idempotency key and can be verified or rolled
// back.
func CheckExactlyOnce(spec *task.Spec, m *task.Terms) *api.Error {
	switch {
	case spec.Key == "":
		return problem.IdempotencyKeyMissing.Errorf("exactly_once needs an idempotency_key")
	case !m.Verifiable() && !m.Rollback.Declared():
		return problem.VerifyOrRollbackMissing.Errorf("exactly_once needs verify or rollback, so that the effect can be checked or undone if the agent fails").
			WithHint(`for example "verify":{"action":"check","target":%q}, or "verify":{"person":"NAME"} (--verify-by NAME) to have a person decide`, spec.Target)
	}
	return nil
}

// strictField decodes a JSON field that the cluster interprets, rejecting unknown members.
func strictField(name string, raw json.RawMessage, into any) *api.Error {
	if len(raw) == 0 || string(raw) == "null" {
		return nil
	}
	if e := fastjson.Strict(raw, into); e != nil {
		return problem.InvalidTerms.Errorf("%s: %s", name, e.Detail).WithHint("see GET /openapi.json for the valid fields")
	}
	return nil
}

func (l *Limits) hook(name string, raw json.RawMessage, h api.Hook, target string) (out task.Hook, e *api.Error) {
	if len(raw) == 0 || string(raw) == "null" {
		return out, nil
	}
	return l.Hook(name, h, target)
}

// Hook validates a hook, such as a verify or rollback task. If the hook names no target, it gets the given one.
func (l *Limits) Hook(name string, h api.Hook, target string) (out task.Hook, e *api.Error) {
	out = task.Hook{Action: h.Action, Target: h.Target, Input: h.Input, MaxRetries: HookRetries, LeaseMillis: int64(h.LeaseSeconds * 1000)}
	if h.Person != "" {
		return out, problem.InvalidTerms.Errorf("%s: only verify can name a person", name)
	}
	if out.Target == "" {
		out.Target = target
	}
	if h.MaxRetries != nil {
		if *h.MaxRetries < 0 || *h.MaxRetries > MaxRetries {
			return out, problem.InvalidTerms.Errorf("%s: max_retries %d must be between 0 and %d", name, *h.MaxRetries, MaxRetries)
		}
		out.MaxRetries = uint32(*h.MaxRetries)
	}
	if e := CheckNames(name, out.Action, out.Target); e != nil {
		return out, e
	}
	if e := checkCapability(out.Action, out.Target); e != nil {
		return out, problem.InvalidTerms.Errorf("%s: %s", name, e.Detail)
	}
	if h.LeaseSeconds != 0 && !Between(h.LeaseSeconds, MinLease, MaxLease) {
		return out, problem.InvalidTerms.Errorf("%s: lease_seconds %g must be between %g and %g", name, h.LeaseSeconds, MinLease.Seconds(), MaxLease.Seconds())
	}
	return out, l.CheckJSON(name+".input", h.Input)
}

// NamesTask reports whether a task's verify or rollback field names a task. It may name only a person, or only fail
// the session.
func NamesTask(hook json.RawMessage) bool {
	var h api.Hook
	return len(hook) > 0 && json.Unmarshal(hook, &h) == nil && h.Action != ""
}

// onlyFailsSession reports whether a rollback hook is that of a step with nothing to undo, whose failure rolls back
// its session.
func onlyFailsSession(h api.Hook) bool {
	return h.OnFailure == "session" && reflect.DeepEqual(h, api.Hook{OnFailure: "session"})
}

// parseRollback parses the conditions for automatic rollback. By default, a rollback runs
// automatically if the task is in doubt and cannot be verified.
func parseRollback(m *task.Terms, h api.Hook, spec *task.Spec) *api.Error {
	m.OnUnknown = m.Rollback.Declared() && !m.Verifiable()
	if h.OnUnknown != nil {
		m.OnUnknown = *h.OnUnknown
	}
	switch h.OnFailure {
	case "", "nothing":
	case "task":
		m.OnFailure = true
	case "session":
		if m.OnFailureAll = true; spec.Session == "" {
			return problem.InvalidTerms.Errorf("rollback: on_failure session needs a session_id")
		}
	default:
		return problem.InvalidTerms.Errorf("rollback: on_failure %q: want nothing, task or session", h.OnFailure)
	}
	return nil
}

func parseApproval(m *task.Terms, a api.Approval, given bool) *api.Error {
	if !given {
		return nil
	}
	m.Approvers, m.Allowed = uint32(max(a.Approvers, 0)), a.Allowed
	switch {
	case a.Approvers < 0 || a.Approvers > task.MaxApprovers:
		return problem.InvalidTerms.Errorf("approval: approvers %d must be between 0 and %d", a.Approvers, task.MaxApprovers)
	case a.Approvers == 0:
		m.Approvers = 1
	}
	if len(a.Allowed) > task.MaxAllowed {
		return problem.InvalidTerms.Errorf("approval: allowed lists %d people; the limit is %d", len(a.Allowed), task.MaxAllowed)
	}
	if len(a.Allowed) > 0 && int(m.Approvers) > len(a.Allowed) {
		return problem.InvalidTerms.Errorf("approval: %d approvals are required, but allowed lists only %d of the approvers", m.Approvers, len(a.Allowed))
	}
	return nil
}

// parseAfter parses the IDs of a task's dependencies.
func (l *Limits) parseAfter(after []string) ([]ledger.TaskID, *api.Error) {
	if len(after) > task.MaxAfter {
		return nil, problem.Invalid(fmt.Sprintf("after lists %d tasks; the limit is %d", len(after), task.MaxAfter))
	}
	var ids []ledger.TaskID
	for _, s := range after {
		id, err := l.TaskID(s)
		if err != nil {
			e := problem.From(err)
			e.Detail = "after: " + e.Detail
			return nil, e
		}
		ids = append(ids, id)
	}
	return ids, nil
}
