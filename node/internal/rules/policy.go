package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/compliance"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/policy"
)

// Approvable splits a pattern of actions that need no human. A star stands for
// every action, every target, or, alone, for both.
func Approvable(pattern string) (action, target string, err error) {
	if pattern == "*" {
		return "*", "*", nil
	}
	action, target, err = api.SplitCapability(pattern)
	if e := spec.CheckText("", action, target); err == nil && (e != nil || action != "*" && strings.Contains(action, "*") || target != "*" && strings.Contains(target, "*")) {
		err = fmt.Errorf("%q matches nothing: want ACTION:TARGET, with a star for all of either", pattern)
	}
	return action, target, err
}

// autoApprove is the policy of the configuration: actions that match a pattern
// need no human.
func autoApprove(patterns []string) policy.Func {
	type pattern struct {
		action, target string
		ruling         policy.Ruling
	}
	var list []pattern
	for _, p := range patterns {
		if action, target, err := Approvable(p); err == nil { // the configuration was checked
			list = append(list, pattern{action, target, policy.Ruling{Approve: true, Rule: "auto-approve " + p, Pack: "configuration"}})
		}
	}
	return func(in policy.Intent) policy.Ruling {
		for i := range list {
			if p := &list[i]; (p.action == "*" || p.action == in.Action) && (p.target == "*" || p.target == in.Target) {
				return p.ruling
			}
		}
		return policy.Ruling{}
	}
}

// strictestRuling applies an embedder's policy to an intent as submitted, and adds the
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

// Approves says that the configuration lets everybody do what needs a capability.
func (n *Rules) Approves(capability string) bool {
	action, target, _ := strings.Cut(capability, ":")
	return n.auto(policy.Intent{Action: action, Target: target}).Approve
}

func intentOf(s *ledger.Spec, m *ledger.Terms, agent string) policy.Intent {
	return policy.Intent{Fleet: s.Fleet, Action: s.Action, Target: s.Target, Agent: agent, By: s.SubmittedBy, Session: s.Session, Guarantee: s.Guarantee,
		Classification: m.Classification, Regulations: m.Regulations, Description: s.Description, Reversible: s.Reversible,
		Approvers: int(m.Approvers), Input: s.Input, Context: s.Context}
}

// Rule applies policy and rule packs to a task about to be declared. What packs
// decided is to be recorded first; nil when none has a rule about it.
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
		if e := n.Uncertified(s.Fleet, s.Action+":"+s.Target, agent); e != nil {
			return record, e
		}
	}
	if m.Self && !r.Approve && r.Approvers+int(m.Approvers) == 0 && n.Distrusts(s.Fleet, s.Action+":"+s.Target, agent) {
		r.Approvers, r.Rule, r.Pack = 1, "autonomy", "fleet "+s.Fleet
	}
	raised := r.Guarantee > s.Guarantee
	s.Guarantee = max(s.Guarantee, r.Guarantee)
	if raised && s.Guarantee == ledger.ExactlyOnce {
		if err := spec.OnceTerms(s, m); err != nil {
			err.Detail = fmt.Sprintf("rule %s (%s) raises the level: %s", r.Rule, r.Pack, err.Detail)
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

// approvalsNeeded is how many people must approve a task of a level, asked of
// which its submitter has asked for some: one for exactly_once, unless a rule
// says that none has to.
func approvalsNeeded(g ledger.Guarantee, asked int, r policy.Ruling) int {
	need := max(asked, r.Approvers)
	if g == ledger.ExactlyOnce && need == 0 && !r.Approve {
		need = 1
	}
	return min(need, ledger.MaxApprovers)
}

func errRule(r policy.Ruling) *api.Error {
	return problem.RuleViolated(r.Rule, r.Pack, r.Message)
}

// Revalidate asks the rules again about a task whose agent may be told to go
// next: what they decided, to be recorded first, and with stop the command to
// decide instead. A task that waits is asked about too, for an approval under
// way may precede the intent in the log; that it passes is recorded only once
// it is ready, or each look at it would be. An agent, if one is named, that
// approved the task is stopped.
func (n *Rules) Revalidate(id ledger.TaskID, agent string) (cmds []ledger.Command, stop bool, e *api.Error) {
	m := n.TaskShard(id.Shard())
	if m == nil {
		return nil, false, nil
	}
	t, ok, err := m.Task(id)
	if err != nil || !ok || t.Txn == nil {
		return nil, false, nil
	}
	if agent != "" && approvedBy(&t, agent) { // the ledger would refuse, and record it, each time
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
	case unreadable != nil && !ready: // nobody learns anything until the rules can be asked
		return nil, true, unreadable
	case unreadable != nil: // it waits for a person until then
		return []ledger.Command{&ledger.Hold{ID: id, Approvers: uint32(len(t.Txn.Approvals) + 1), Rule: unreadable.Code}}, true, nil
	}
	if d != nil {
		c := ruled(id, &t.Spec, &t.Txn.Terms, t.RequestHash, d)
		c.Detail = compliance.AskedAgain + c.Detail
		cmds = append(cmds, c)
	}
	have := len(t.Txn.Approvals) // a task that waits gets what it asks for
	if !ready {
		have = int(t.Txn.Terms.Approvers)
	}
	need := approvalsNeeded(t.Spec.Guarantee, int(t.Txn.Terms.Approvers), r)
	if ready && r.Guarantee > t.Spec.Guarantee && (r.Rule != t.Txn.Terms.Rule || r.Pack != t.Txn.Terms.Pack) {
		need = min(max(need, have+1), ledger.MaxApprovers) // its level stays what was declared: one more person decides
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

// approvedBy says that a person approved a task, who may not perform it then.
func approvedBy(t *ledger.Task, by string) bool {
	return t.Txn != nil && slices.ContainsFunc(t.Txn.Approvals, func(a ledger.Approval) bool { return ledger.SameActor(a.By, by) })
}

// Among says that an actor is one of some.
func Among(actors []string, name string) bool {
	return slices.ContainsFunc(actors, func(a string) bool { return ledger.SameActor(a, name) })
}

// ApproversOf are the people and agents that approved a task led here.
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
