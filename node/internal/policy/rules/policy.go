package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/policy"
)

// CheckAutoApprove validates an auto-approval pattern, which is "*" or ACTION:TARGET where either part may be
// "*". It rejects partial wildcards: an earlier release treated their * as a literal, so expanding it would
// make an existing configuration approve more.
func CheckAutoApprove(p string) error {
	if p == pattern.Any {
		return nil
	}
	if err := pattern.CheckCapability(p); err != nil {
		return err
	}
	if action, target, _ := strings.Cut(p, ":"); pattern.PartialCapability(p) || spec.CheckText("", action, target) != nil {
		return fmt.Errorf("%q matches nothing: want ACTION:TARGET, where either part may be *", p)
	}
	return nil
}

// autoApprove returns a policy that approves the actions matching the configured patterns.
func autoApprove(patterns []string) policy.Func {
	var valid, names []string
	for _, p := range patterns {
		if CheckAutoApprove(p) == nil { // already validated with the configuration
			valid, names = append(valid, p), append(names, "auto-approve "+p)
		}
	}
	return func(in policy.Intent) policy.Ruling {
		for i, p := range valid {
			if p == pattern.Any || pattern.Grants(p, in.Action, in.Target) {
				return policy.Ruling{Approve: true, Rule: names[i], Pack: "configuration"}
			}
		}
		return policy.Ruling{}
	}
}

// strictestRuling evaluates the embedding program's policy for an intent as submitted. It then adds any
// restrictions that the policy puts on the same action without its qualifiers.
func strictestRuling(decide policy.Func, in policy.Intent) policy.Ruling {
	r := decide(in)
	for _, action := range ledger.CoveringActions(in.Action) {
		in.Action = action
		plain := decide(in)
		if !r.Refuse && (plain.Refuse || plain.Approvers > r.Approvers || plain.Guarantee > r.Guarantee) {
			r.Refuse, r.Rule, r.Pack, r.Message = plain.Refuse, plain.Rule, plain.Pack, plain.Message
		}
		r.Approvers, r.Guarantee = max(r.Approvers, plain.Approvers), max(r.Guarantee, plain.Guarantee)
		r.Approve = r.Approve && plain.Approvers == 0
	}
	return r
}

// Approves reports whether the configuration auto-approves a capability.
func (n *Rules) Approves(capability string) bool {
	action, target, _ := strings.Cut(capability, ":")
	return n.auto(policy.Intent{Action: action, Target: target}).Approve
}

func intentOf(s *ledger.Spec, m *ledger.Terms, agent string) policy.Intent {
	return policy.Intent{Fleet: s.Fleet, Action: s.Action, Target: s.Target, Agent: agent, By: s.SubmittedBy, Session: s.Session, Guarantee: s.Guarantee,
		Classification: m.Classification, Regulations: m.Regulations, Description: s.Description, Reversible: s.Reversible,
		Approvers: int(m.Approvers), Input: s.Input, Context: s.Context}
}

// Rule applies the policy and rule packs to a new task, updating its guarantee and terms. It
// returns the record of the packs' decision, which the caller must commit before the task. The
// record is nil if no pack rule applies.
func (n *Rules) Rule(id ledger.TaskID, hash [32]byte, s *ledger.Spec, m *ledger.Terms, agent string) (*ledger.Ruled, *api.Error) {
	r, d, err := n.ruling(intentOf(s, m, agent))
	if err != nil {
		return nil, err
	}
	var record *ledger.Ruled
	if d != nil {
		record = ruled(id, s, m, hash, d)
	}
	if r.Refuse {
		return record, errRule(r)
	}
	if m.Self {
		if e := n.CheckCertificate(s.Fleet, s.Action+":"+s.Target, agent); e != nil {
			return record, e
		}
	}
	if m.Self && !r.Approve && r.Approvers+int(m.Approvers) == 0 && n.RequiresApproval(s.Fleet, s.Action+":"+s.Target, agent) {
		r.Approvers, r.Rule, r.Pack = 1, "autonomy", "fleet "+s.Fleet
	}
	raised := r.Guarantee > s.Guarantee
	s.Guarantee = max(s.Guarantee, r.Guarantee)
	if raised && s.Guarantee == ledger.ExactlyOnce {
		if err := spec.CheckExactlyOnce(s, m); err != nil {
			err.Detail = fmt.Sprintf("rule %s (%s) raises the guarantee level: %s", r.Rule, r.Pack, err.Detail)
			return record, err
		}
	}
	need := approvalsNeeded(s.Guarantee, int(m.Approvers), r)
	if need != int(m.Approvers) || r.Approve || raised {
		m.Rule, m.Pack = r.Rule, r.Pack
	}
	m.Approvers = uint32(need)
	return record, nil
}

// approvalsNeeded returns the number of approvals that a task needs, given the number that its
// submitter requested. An exactly_once task needs at least one unless a rule auto-approves it.
func approvalsNeeded(g ledger.Guarantee, asked int, r policy.Ruling) int {
	need := max(asked, r.Approvers)
	if g == ledger.ExactlyOnce && need == 0 && !r.Approve {
		need = 1
	}
	return min(need, ledger.MaxApprovers)
}

func errRule(r policy.Ruling) *api.Error {
	return problem.RuleViolated.Errorf("rule %s (%s): %s", r.Rule, r.Pack, r.Message)
}

// Revalidate re-evaluates the rules for a task just before an agent may start it. The caller must first
// propose cmds, which record the decision. If stop is true, the task must not start, and cmds may end with a
// command that cancels or holds it.
//
// Tasks that are not ready yet are evaluated too, because an in-flight approval may reach the log before the
// agent's request does. A decision to allow the task is recorded only if the task is ready; otherwise every
// poll would add a record. If the given agent is one of the task's approvers, stop is true.
func (n *Rules) Revalidate(id ledger.TaskID, agent string) (cmds []ledger.Command, stop bool, e *api.Error) {
	m := n.TaskShard(id.Shard())
	if m == nil {
		return nil, false, nil
	}
	t, ok, err := m.Task(id)
	if err != nil || !ok || t.Txn == nil {
		return nil, false, nil
	}
	if agent != "" && approvedBy(&t, agent) { // stop here, or the ledger would record a rejection on every attempt
		return nil, true, nil
	}
	if t.Txn.Role != ledger.RoleNone {
		return nil, false, nil
	}
	ready := t.State == ledger.StateReady
	if !ready && t.State != ledger.StateAwaitingApproval && t.State != ledger.StateSubmitted {
		return nil, false, nil
	}
	r, d, unreadable := n.ruling(intentOf(&t.Spec, &t.Txn.Terms, t.Agent))
	switch {
	case unreadable != nil && !ready: // fail the request until the rules can be evaluated
		return nil, true, unreadable
	case unreadable != nil: // hold the task for one more approval
		return []ledger.Command{&ledger.Hold{ID: id, Approvers: uint32(len(t.Txn.Approvals) + 1), Rule: unreadable.Code}}, true, nil
	}
	if d != nil {
		c := ruled(id, &t.Spec, &t.Txn.Terms, t.RequestHash, d)
		c.Detail = compliance.RecheckPrefix + c.Detail
		cmds = append(cmds, c)
	}
	have := len(t.Txn.Approvals) // a waiting task will get the approvals that it requires
	if !ready {
		have = int(t.Txn.Terms.Approvers)
	}
	need := approvalsNeeded(t.Spec.Guarantee, int(t.Txn.Terms.Approvers), r)
	if ready && r.Guarantee > t.Spec.Guarantee && (r.Rule != t.Txn.Terms.Rule || r.Pack != t.Txn.Terms.Pack) {
		need = min(max(need, have+1), ledger.MaxApprovers) // the task's guarantee can no longer be raised, so require one more approval instead
	}
	switch {
	case r.Refuse:
		return append(cmds, &ledger.Cancel{ID: id, By: "rule " + r.Rule, Reason: r.Message}), true, nil
	case need > have:
		return append(cmds, &ledger.Hold{ID: id, Approvers: uint32(need), Rule: r.Rule, Pack: r.Pack}), true, nil
	case !ready:
		return nil, false, nil
	}
	return cmds, false, nil
}

// approvedBy reports whether the named actor approved the task. An approver may not also perform the task.
func approvedBy(t *ledger.Task, by string) bool {
	return t.Txn != nil && slices.ContainsFunc(t.Txn.Approvals, func(a ledger.Approval) bool { return ledger.SameActor(a.By, by) })
}

// Among reports whether name is one of actors.
func Among(actors []string, name string) bool {
	return slices.ContainsFunc(actors, func(a string) bool { return ledger.SameActor(a, name) })
}

// ApproversOf returns the people and agents that approved a task, as read from the local replica.
func (n *Rules) ApproversOf(id ledger.TaskID) (names []string) {
	if m := n.TaskShard(id.Shard()); m != nil {
		if t, ok, err := m.Task(id); err == nil && ok && t.Txn != nil {
			for _, a := range t.Txn.Approvals {
				names = append(names, a.By)
			}
		}
	}
	return names
}
