package spec

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
)

// Limits of a task's fields.
const (
	MaxNameBytes        = 256  // action, target, fleet, session
	MaxKeyBytes         = 512  // idempotency key
	MaxDescriptionBytes = 8192 // description
	MaxRetries          = 1000
	MinLease            = 100 * time.Millisecond
	MaxLease            = 24 * time.Hour
	MaxDelay            = 365 * 24 * time.Hour
)

// Limits holds the cluster settings that validation depends on.
type Limits struct {
	FoundingShards  uint32 // including the control shard
	MaxPayloadBytes int
	// ToLedger converts a time in a request to ledger time, in Unix milliseconds. If it is nil, they are equal.
	ToLedger func(time.Time) int64

	growth atomic.Pointer[control.Growth]
}

// LedgerTimeOf converts a time in a request to ledger time.
func (l *Limits) LedgerTimeOf(t time.Time) int64 {
	if l.ToLedger == nil {
		return t.UnixMilli()
	}
	return l.ToLedger(t)
}

// ParseSpec validates a submitted task and converts it to a task.Spec.
func (l *Limits) ParseSpec(s *api.TaskSpec, now int64) (*task.Spec, *api.Error) {
	spec := new(task.Spec)
	return spec, l.ParseSpecInto(spec, s, now)
}

// ParseSpecInto is like ParseSpec, but writes to spec to avoid an allocation.
func (l *Limits) ParseSpecInto(spec *task.Spec, s *api.TaskSpec, now int64) *api.Error {
	*spec = task.Spec{Fleet: s.FleetID, Action: s.Action, Target: s.Target, Description: s.Description,
		Input: s.Input, Context: s.Context, Key: s.IdempotencyKey, Reversible: s.Reversible, Rollback: s.Rollback,
		Verify: s.Verify, Approval: s.Approval, Compliance: s.Compliance, Session: s.SessionID}
	if spec.Fleet == "" {
		spec.Fleet = "default"
	}
	for _, f := range []struct {
		name, value string
		limit       int
		required    bool
	}{{"action", s.Action, MaxNameBytes, true}, {"target", s.Target, MaxNameBytes, true}, {"fleet_id", spec.Fleet, MaxNameBytes, true},
		{"session_id", s.SessionID, MaxNameBytes, false}, {"idempotency_key", shard.PlainKey(s.IdempotencyKey), MaxKeyBytes, false},
		{"description", s.Description, MaxDescriptionBytes, false}} {
		if f.required && f.value == "" {
			return problem.Invalid(f.name + " is required")
		}
		if len(f.value) > f.limit {
			return problem.Invalid(fmt.Sprintf("%s has %d bytes; the limit is %d", f.name, len(f.value), f.limit))
		}
	}
	if e := CheckNames("fleet_id", spec.Fleet); e != nil {
		return e
	}
	if e := CheckNames("session_id", s.SessionID); e != nil {
		return e
	}
	if s.Customer != "" {
		if e := CheckCustomer("customer", s.Customer); e != nil {
			return e
		}
	}
	if s.Traceparent != "" && !IsTraceparent(s.Traceparent) {
		return problem.Invalid(fmt.Sprintf("traceparent %.64q: want 00-TRACE-SPAN-FLAGS in lowercase hexadecimal", s.Traceparent))
	}
	if e := checkCapability(s.Action, s.Target); e != nil {
		return e
	}
	var e *api.Error
	if spec.After, e = l.parseAfter(s.After); e != nil {
		return e
	}
	for _, f := range []struct {
		name string
		b    []byte
	}{{"input", s.Input}, {"context", s.Context}, {"rollback", s.Rollback}, {"verify", s.Verify}, {"approval", s.Approval}, {"compliance", s.Compliance}, {"snapshot", s.Snapshot}} {
		if err := l.CheckJSON(f.name, f.b); err != nil {
			return err
		}
	}
	if e := parseAffinity(s, spec); e != nil {
		return e
	}
	return l.parseRest(s, spec, now)
}

// CheckNew runs the checks that apply only to new tasks. Call it last: a request that repeats a
// stored idempotency key must be replayed even if its names are invalid or its deadline has passed.
func CheckNew(s *task.Spec, m *task.Terms, now int64) *api.Error {
	if s.DeadlineMillis != 0 && s.DeadlineMillis <= now {
		return problem.Invalid(fmt.Sprintf("deadline %s has passed", TimeOf(s.DeadlineMillis).Format(time.RFC3339)))
	}
	return checkTexts(s, m)
}

// checkTexts rejects invalid UTF-8 in a task's description and invalid characters in its names.
func checkTexts(s *task.Spec, m *task.Terms) *api.Error {
	if f := text.UTF8(s.Description); f != nil {
		return problem.InvalidText("description", f)
	}
	for _, f := range [...]struct{ field, name string }{{"action", s.Action}, {"target", s.Target}, {"fleet_id", s.Fleet}, {"session_id", s.Session},
		{"idempotency_key", s.Key}, {"verify", m.Verify.Action}, {"verify", m.Verify.Target}, {"verify.person", m.Verifier}, {"rollback", m.Rollback.Action}, {"rollback", m.Rollback.Target},
		{"data_classification", m.Classification}} {
		if e := CheckText(f.field, f.name); e != nil {
			return e
		}
	}
	if e := CheckText("approval.allowed", m.Allowed...); e != nil {
		return e
	}
	return CheckText("a regulation", m.Regulations...)
}

// CheckBy validates the name of the acting user or agent. An empty name means anonymous.
func CheckBy(by string) *api.Error {
	if e := CheckText("by", by); e != nil {
		return e
	}
	return CheckNames("by", by)
}

// checkCapability checks an action and its target.
func checkCapability(action, target string) *api.Error {
	switch {
	case action == "" || target == "":
		return problem.Invalid("action and target are required")
	case max(len(action), len(target)) > MaxNameBytes:
		return problem.Invalid(fmt.Sprintf("action and target must not exceed %d bytes each", MaxNameBytes))
	case strings.ContainsAny(action, ":* \t\n"):
		return problem.Invalid(fmt.Sprintf("action %q must not contain a colon, an asterisk or whitespace", action))
	case strings.ContainsAny(target, "*\t\n"):
		return problem.Invalid(fmt.Sprintf("target %q must not contain an asterisk, a tab or a line break", target))
	}
	return CheckNames("action or target", action, target)
}

// CheckNames rejects names that contain a secret. Names are listed, gossiped and written to the
// audit log, from which they cannot be erased.
func CheckNames(field string, names ...string) *api.Error {
	if !slices.ContainsFunc(names, ledger.SecretName) {
		return nil
	}
	return problem.SecretInName.Errorf("%s appears to contain a secret, and names are stored in the audit log", field)
}

// parseRest parses the enum, time and reference fields for ParseSpec.
func (l *Limits) parseRest(s *api.TaskSpec, spec *task.Spec, now int64) *api.Error {
	var err error
	spec.Priority, spec.Guarantee = task.PriorityNormal, ledger.AtLeastOnce
	if s.Priority != "" {
		if spec.Priority, err = task.ParsePriority(s.Priority); err != nil {
			return problem.Invalid(fmt.Sprintf("priority %q: want low, normal, high or critical", s.Priority))
		}
	}
	if s.Guarantee != "" {
		if spec.Guarantee, err = ledger.ParseGuarantee(s.Guarantee); err != nil {
			return problem.Invalid(fmt.Sprintf("guarantee %q: want best_effort, at_least_once or exactly_once", s.Guarantee))
		}
	}
	if s.ParentTaskID != "" {
		if spec.Parent, err = ledger.ParseTaskID(s.ParentTaskID); err != nil {
			return problem.Invalid(fmt.Sprintf("parent_task_id %q is not a task ID", s.ParentTaskID))
		}
	}
	spec.LeaseMillis = 60_000
	if s.LeaseSeconds != 0 {
		if !Between(s.LeaseSeconds, MinLease, MaxLease) {
			return problem.Invalid(fmt.Sprintf("lease_seconds %g must be between %g and %g", s.LeaseSeconds, MinLease.Seconds(), MaxLease.Seconds()))
		}
		spec.LeaseMillis = int64(s.LeaseSeconds * 1000)
	}
	if s.Deadline != nil {
		spec.DeadlineMillis = max(l.LedgerTimeOf(*s.Deadline), 1)
	}
	if s.NotBefore != nil {
		spec.NotBeforeMillis = max(l.LedgerTimeOf(*s.NotBefore), 0)
		if spec.NotBeforeMillis > now+MaxDelay.Milliseconds() {
			return problem.Invalid("not_before must be at most a year in the future")
		}
		if spec.DeadlineMillis != 0 && spec.NotBeforeMillis >= spec.DeadlineMillis {
			return problem.Invalid("not_before must be earlier than the deadline")
		}
	}
	return parseRetry(s.RetryPolicy, spec)
}

// Between reports whether seconds is in the range [low, high]. It returns false for NaN.
func Between(seconds float64, low, high time.Duration) bool {
	return seconds >= low.Seconds() && seconds <= high.Seconds()
}

// HasDefaultValues reports whether a retry policy is valid and equals the default one.
func HasDefaultValues(p *api.RetryPolicy) bool {
	var s task.Spec
	return parseRetry(p, &s) == nil && s.Retry.IsDefault()
}

func parseRetry(p *api.RetryPolicy, spec *task.Spec) *api.Error {
	spec.Retry = task.DefaultRetryPolicy()
	if p == nil {
		return nil
	}
	if p.MaxRetries != nil {
		if *p.MaxRetries < 0 || *p.MaxRetries > MaxRetries {
			return problem.Invalid(fmt.Sprintf("max_retries %d must be between 0 and %d", *p.MaxRetries, MaxRetries))
		}
		spec.Retry.MaxRetries = uint32(*p.MaxRetries)
	}
	if p.Backoff != "" {
		var err error
		if spec.Retry.Backoff, err = task.ParseBackoff(p.Backoff); err != nil {
			return problem.Invalid(fmt.Sprintf("backoff %q: want exponential, linear or fixed", p.Backoff))
		}
	}
	for _, d := range []struct {
		name string
		in   float64
		out  *int64
	}{{"initial_delay_seconds", p.InitialDelaySeconds, &spec.Retry.InitialDelayMillis}, {"max_delay_seconds", p.MaxDelaySeconds, &spec.Retry.MaxDelayMillis}} {
		if !Between(d.in, 0, MaxDelay) {
			return problem.Invalid(fmt.Sprintf("%s %g must be between 0 and one year", d.name, d.in))
		}
		if d.in > 0 {
			*d.out = int64(d.in * 1000)
		}
	}
	spec.Retry.MaxDelayMillis = max(spec.Retry.MaxDelayMillis, spec.Retry.InitialDelayMillis)
	return nil
}

// MaxStateTTL limits the lifetime of a key's state.
const MaxStateTTL = 10 * 365 * 24 * time.Hour

// CheckStateTTL validates the lifetime of a key's state. Zero means the default.
func CheckStateTTL(seconds float64) *api.Error {
	if seconds != 0 && !Between(seconds, time.Millisecond, MaxStateTTL) {
		return problem.InvalidKeyed.Errorf("state_ttl_seconds %g is not between a millisecond and ten years", seconds).WithHint("omit it to keep the state until it is deleted")
	}
	return nil
}
