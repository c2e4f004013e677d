package rules

import (
	"crypto/rand"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/policy"
)

// AutonomyRule names the rule that requires approval of an action because its agent's trust tier is too low.
const AutonomyRule = "autonomy"

// strictestRuling evaluates the embedding program's policy for an intent as submitted. It then adds any
// restrictions that the policy puts on the same action without its qualifiers.
func strictestRuling(decide policy.Func, in policy.Intent) policy.Ruling {
	r := decide(in)
	for _, action := range task.CoveringActions(in.Action) {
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

// Rule applies the policy and rule packs to a new task and its hooks, updating its data class, guarantee
// and terms. It returns the record of the packs' decision, which the caller must commit before the task. The
// record is nil if no pack rule applies.
func (n *Rules) Rule(id ledger.TaskID, hash [32]byte, s *task.Spec, m *task.Terms, agent string) (*task.Ruled, *api.Error) {
	n.classify(s, m)
	if task.Sensitive(m.Classification) && n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		m.Salt = NewSalt()
	}
	r, record, err := n.ruleNew(id, hash, intentOf(s, m, agent), m)
	if err != nil {
		if record != nil { // no other record will have it
			record.Provenance = s.Provenance
		}
		return record, err
	}
	judgesAgent := m.Self && m.ToolCall != task.ToolCallOfTask // otherwise it is judged when it gets a task
	if judgesAgent {
		if e := n.eligibility.CheckCertificate(s.Fleet, s.Action+":"+s.Target, agent); e != nil {
			return record, e
		}
	}
	unapproved := !r.Approve && r.Approvers+int(m.Approvers) == 0
	if judgesAgent && unapproved && n.eligibility.Distrusts(n.Ctx, s.Fleet, s.Action+":"+s.Target, agent) != "" {
		r.Approvers, r.Rule, r.Pack = 1, AutonomyRule, "fleet "+s.Fleet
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

// NewSalt returns a random salt for the digests of a task.
func NewSalt() (salt [16]byte) {
	_, _ = rand.Read(salt[:]) // never fails
	return salt
}

// ruleNew returns the ruling on a new task, or an error if the rules refuse the task or one of its hooks.
func (n *Rules) ruleNew(id ledger.TaskID, hash [32]byte, in policy.Intent, m *task.Terms) (r policy.Ruling, record *task.Ruled, e *api.Error) {
	packs, e := n.PacksOf(in.Fleet)
	if e != nil {
		return r, nil, e
	}
	hash = task.SaltedDigest(m.Salt, hash)
	d, e := n.decideUnmasked(in, m.ToolCall, packs)
	if e != nil {
		return r, nil, e
	}
	if d.packs.Triggered > 0 {
		record = ruled(id, &in, hash, &d.packs)
	}
	if d.Refuse {
		return r, record, errRule(d.Ruling)
	}
	if e := d.checkApprovable(m, in.By); e != nil {
		return r, record, e
	}
	if n.policy == nil && len(packs) == 0 {
		return d.Ruling, nil, nil
	}
	hooks, e := n.decideHooks(in, m, packs)
	for _, h := range hooks {
		if !h.Refuse {
			continue
		}
		if record = nil; h.packs.Refused {
			record = ruled(id, &h.intent, hash, &h.packs)
		}
		e = errRule(h.Ruling)
		e.Detail = h.name + ": " + e.Detail
		break
	}
	return d.Ruling, record, e
}

// approvalsNeeded returns the number of approvals that a task needs, given the number that its
// submitter requested. An exactly_once task needs at least one unless a rule auto-approves it.
func approvalsNeeded(g ledger.Guarantee, asked int, r policy.Ruling) int {
	need := max(asked, r.Approvers)
	if g == ledger.ExactlyOnce && need == 0 && !r.Approve {
		need = 1
	}
	return min(need, task.MaxApprovers)
}

func errRule(r policy.Ruling) *api.Error {
	return problem.RuleViolated.Errorf("rule %s (%s): %s", r.Rule, r.Pack, r.Message)
}
