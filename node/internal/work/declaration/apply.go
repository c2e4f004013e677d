package declaration

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/fastjson"
)

// Apply completes a task of a fleet with the declaration of its capability, if there is one. It sets no idempotency key.
func (s *Service) Apply(fleet string, t *api.TaskSpec) {
	if d := s.applying(s.index.Load(), fleet, t.Action, t.Target); d != nil {
		s.fill(fleet, d, t)
	}
}

// applying returns the declaration for the tasks of a capability, or nil. An agent test gets only the compliance options
// of the agent's fleet, because nobody would approve its tasks.
func (s *Service) applying(x *index, fleet, action, target string) *api.Declaration {
	owner, testedAgent := s.fleets.Owner(fleet)
	d := x.find(owner, action, target)
	if d == nil || testedAgent == "" {
		return d
	}
	return &api.Declaration{Action: d.Action, Target: d.Target, Compliance: d.Compliance}
}

// ApplyAll returns specs with their declarations applied, and with a random key for each declared effect that has none.
// It does not modify specs, and copies them only if a declaration applies.
func (s *Service) ApplyAll(specs []api.TaskSpec) []api.TaskSpec {
	current := s.index.Load()
	if len(current.byCapability) == 0 {
		return specs
	}
	var copied bool
	var previous capability
	var d *api.Declaration
	for i := range specs {
		if c := (capability{specs[i].FleetID, specs[i].Action, specs[i].Target}); c != previous {
			previous = c
			d = s.applying(current, c.fleet, c.action, c.target)
		}
		if d == nil {
			continue
		}
		if !copied {
			specs = slices.Clone(specs)
			copied = true
		}
		t := &specs[i]
		s.fill(t.FleetID, d, t)
		if t.IdempotencyKey == "" && api.ExactlyOnce(d.Guarantee) {
			t.IdempotencyKey = "auto-" + rand.Text()
		}
	}
	return specs
}

// fill leaves malformed fields of t as they are, so that validation reports them.
func (s *Service) fill(fleet string, d *api.Declaration, t *api.TaskSpec) {
	fleet = cmp.Or(fleet, api.DefaultFleet)
	t.RetryPolicy = mergeRetries(t.RetryPolicy, d.RetryPolicy)
	t.LeaseSeconds = cmp.Or(t.LeaseSeconds, d.LeaseSeconds)
	t.AttemptTimeoutSeconds = cmp.Or(t.AttemptTimeoutSeconds, d.AttemptTimeoutSeconds)
	t.Priority = cmp.Or(t.Priority, d.Priority)
	if t.Deadline == nil && d.DeadlineSeconds > 0 {
		start := s.r.Cfg.Now()
		if t.NotBefore != nil && t.NotBefore.After(start) {
			start = *t.NotBefore
		}
		t.Deadline = new(start.Add(time.Duration(d.DeadlineSeconds * float64(time.Second))))
	}
	if api.ExactlyOnce(d.Guarantee) { // a lower level would repeat the effect, and skip its default approval
		if _, err := ledger.ParseGuarantee(cmp.Or(t.Guarantee, d.Guarantee)); err == nil {
			t.Guarantee = d.Guarantee
		}
	}
	if isSet(d.Verify) && !isSet(t.Verify) {
		t.Verify = d.Verify
	}
	if isSet(d.Approval) {
		t.Approval = mergeApprovals(t.Approval, d.Approval)
	}
	if isSet(d.Compliance) {
		t.Compliance = mergeCompliance(t.Compliance, d.Compliance, s.fleets.DefaultClass(fleet))
	}
	limitUnset := t.Limit == nil || *t.Limit == api.TaskLimit{Name: d.Limit}
	if d.Limit != "" && limitUnset && s.limitExists(fleet, d.Limit) {
		t.Limit = &api.TaskLimit{Name: d.Limit, Key: limitKey(t.Input, d.LimitKeyField)}
	}
}

// inactiveOptions describes the options of d that fill omits at present.
func (s *Service) inactiveOptions(fleet string, d *api.Declaration) (warnings []string) {
	if d.Limit != "" && !s.limitExists(fleet, d.Limit) {
		warnings = append(warnings, fmt.Sprintf("the limit %s of %s does not apply until it exists; create it with quorate limit set", d.Limit, nameOf(d)))
	}
	var c api.Compliance
	if class := s.fleets.DefaultClass(fleet); decode(d.Compliance, &c) && c.Classification != "" && !mayReplace(c.Classification, class) {
		warnings = append(warnings, fmt.Sprintf("the data class %s of %s does not replace the fleet's default class %s", c.Classification, nameOf(d), class))
	}
	return warnings
}

func (s *Service) limitExists(fleet, name string) bool {
	return s.resource(control.ResourceID{Kind: limitKind, Fleet: fleet, Name: name}) != nil
}

func isSet(field json.RawMessage) bool { return len(field) > 0 && string(field) != "null" }

// decode reports whether a field is unset or well-formed.
func decode(field json.RawMessage, into any) bool {
	return !isSet(field) || fastjson.Strict(field, into) == nil
}

func mergeRetries(own, declared *api.RetryPolicy) *api.RetryPolicy {
	if own == nil || declared == nil {
		return cmp.Or(own, declared)
	}
	return &api.RetryPolicy{
		MaxRetries:          cmp.Or(own.MaxRetries, declared.MaxRetries),
		Backoff:             cmp.Or(own.Backoff, declared.Backoff),
		InitialDelaySeconds: cmp.Or(own.InitialDelaySeconds, declared.InitialDelaySeconds),
		MaxDelaySeconds:     cmp.Or(own.MaxDelaySeconds, declared.MaxDelaySeconds),
	}
}

// mergeApprovals returns an approval with at least the declared number of approvers.
func mergeApprovals(own, declared json.RawMessage) json.RawMessage {
	var a, d api.Approval
	if !decode(own, &a) || !decode(declared, &d) || a.Approvers < 0 {
		return own
	}
	a.Approvers = max(a.Approvers, d.Approvers)
	if len(d.Allowed) > 0 { // a submitter may only narrow the list
		a.Allowed = slices.DeleteFunc(a.Allowed, func(name string) bool { return !slices.Contains(d.Allowed, name) })
		if len(a.Allowed) < max(a.Approvers, 1) {
			a.Allowed = d.Allowed
		}
	}
	merged, _ := json.Marshal(a) // cannot fail
	return merged
}

func mergeCompliance(own, declared json.RawMessage, fleetClass string) json.RawMessage {
	var c, d api.Compliance
	if !decode(own, &c) || !decode(declared, &d) {
		return own
	}
	if strings.TrimSpace(c.Classification) == "" && mayReplace(d.Classification, fleetClass) {
		c.Classification = d.Classification
	}
	if len(c.Regulations) == 0 {
		c.Regulations = d.Regulations
	}
	if c.Classification == "" && len(c.Regulations) == 0 {
		return own
	}
	merged, _ := json.Marshal(c) // cannot fail
	return merged
}

// mayReplace reports whether a declared data class is the fleet's default class, or is more sensitive.
func mayReplace(class, fleetClass string) bool {
	class = strings.TrimSpace(class)
	if fleetClass == "" || strings.EqualFold(fleetClass, "public") || strings.EqualFold(fleetClass, class) {
		return true
	}
	return task.Sensitive(class) && !task.Sensitive(fleetClass)
}

// limitKey returns a member of the input as a limit's key. Inputs without it share the empty key, and a value that is
// not a valid key is hashed.
func limitKey(input json.RawMessage, field string) string {
	var members map[string]json.RawMessage
	if field == "" || json.Unmarshal(input, &members) != nil {
		return ""
	}
	var key string
	if json.Unmarshal(members[field], &key) != nil {
		key = string(members[field])
	}
	if len(key) > task.MaxLimitKeyBytes || text.Name(key) != nil {
		return fmt.Sprintf("%x", sha256.Sum256([]byte(key)))
	}
	return key
}
