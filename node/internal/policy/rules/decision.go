package rules

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/policy"
)

// decision is the combined ruling on an intent.
type decision struct {
	policy.Ruling
	own   policy.Ruling       // the embedding program's part
	packs compliance.Decision // the rule packs' part
	named namedApprovers      // for all of the intent's data classes
}

// decide evaluates the embedding program's policy, auto-approval and the packs; the strictest ruling
// wins. Submission, leasing, handoffs and explanations all decide through this function.
func (n *Rules) decide(in policy.Intent, packs []*compliance.Pack) (decision, *api.Error) {
	if n.Links.IsCarrier(in.Fleet, in.Action, in.Target) {
		return decision{}, nil
	}
	d, e := n.decideForClass(in, packs)
	named := d.packs.Named
	own := in.Classification
	for _, in.Classification = range in.InheritedClasses {
		if e != nil || d.Refuse || in.Classification == own || !task.Sensitive(in.Classification) {
			continue
		}
		var other decision
		other, e = n.decideForClass(in, packs)
		named = append(named, other.packs.Named...)
		if other.Refuse || other.Approvers > d.Approvers || d.packs.Triggered == 0 && other.Approvers == d.Approvers {
			d, other = other, d
		}
		d.packs.AddEvidence(&other.packs)
		d.Guarantee, d.Approve = max(d.Guarantee, other.Guarantee), d.Approve && other.Approve
	}
	d.named = named
	d.requireNamed(nil)
	return d, e
}

func (n *Rules) decideForClass(in policy.Intent, packs []*compliance.Pack) (d decision, e *api.Error) {
	if n.policy != nil {
		d.own = strictestRuling(n.policy, in)
	}
	r := d.own
	if !r.Refuse && !r.Approve && r.Approvers == 0 {
		if granted, from := n.eligibility.AutoApproval(in.Fleet, in.Action, in.Target); granted != "" {
			if r.Approve, r.Rule, r.Pack = true, "auto-approve "+granted, "configuration"; from != "" {
				r.Pack = "fleet " + from
			}
		} else if n.eligibility.IsTestFleet(in.Fleet) {
			r.Approve, r.Rule, r.Pack = true, "agent test", "fleet "+in.Fleet
		} else if n.Links.ApprovedAtHub(&in) {
			r.Approve, r.Rule, r.Pack = true, "approved at the hub", in.By
		}
	}
	if len(packs) > 0 {
		if d.packs, e = n.evaluate(packs, in); e != nil {
			return d, e
		}
		r = withPacks(r, &d.packs)
	}
	r.Rule, r.Pack = spec.Truncate(r.Rule, spec.MaxNameBytes), spec.Truncate(r.Pack, spec.MaxNameBytes)
	d.Ruling = r
	return d, nil
}

// evaluate evaluates a fleet's packs. Those that its own administrator bound can only restrict: they neither
// auto-approve a task nor make a data class known to the other packs.
func (n *Rules) evaluate(packs []*compliance.Pack, in policy.Intent) (compliance.Decision, *api.Error) {
	all, err := n.evaluatePacks(packs, complianceIntent(in))
	b := n.bindings.Load()
	if err != nil || b == nil || len(b.own[in.Fleet]) == 0 {
		return all, err
	}
	imposed := slices.DeleteFunc(slices.Clone(packs), func(p *compliance.Pack) bool { return slices.Contains(b.own[in.Fleet], p.Name()) })
	x, err := n.evaluatePacks(imposed, complianceIntent(in))
	if x.Refused && !all.Refused {
		return x, err
	}
	all.Free = x.Free
	return all, err
}

func withPacks(r policy.Ruling, x *compliance.Decision) policy.Ruling {
	if x.Triggered == 0 {
		return r
	}
	if v := x.Decisive(); v != nil && !r.Refuse {
		r.Rule, r.Pack, r.Message = v.Rule, v.Pack, v.Message
		r.Refuse = x.Refused
		r.Approvers = max(r.Approvers, x.Approvers)
		r.Approve = r.Approve && x.Approvers == 0
		if level, err := ledger.ParseGuarantee(x.Level); err == nil {
			r.Guarantee = max(r.Guarantee, level)
		}
	}
	if x.Free != "" && !r.Refuse && r.Approvers == 0 {
		r.Approve, r.Rule, r.Pack = true, "auto_approve", x.Free
	}
	return r
}

// namesClass reports whether a task was submitted with a data class.
func namesClass(s *task.Spec) bool {
	var c api.Compliance
	return len(s.Compliance) > 0 && json.Unmarshal(s.Compliance, &c) == nil && strings.TrimSpace(c.Classification) != ""
}

// classify sets a task's data class: the most sensitive among its own, which defaults to the current one of its fleet, and those
// of its ancestors. Of equally sensitive ones, the nearest counts.
func (n *Rules) classify(s *task.Spec, m *task.Terms) {
	if class := n.Fleets.DefaultClass(s.Fleet); class != "" && !namesClass(s) {
		m.Classification = class
	}
	for _, class := range slices.Backward(s.InheritedClasses()) {
		if sensitivity(class) > sensitivity(m.Classification) {
			m.Classification = class
		}
	}
}

func sensitivity(class string) int {
	lowest := []string{"", "public", "internal"}
	if i := slices.Index(lowest, strings.ToLower(strings.TrimSpace(class))); i >= 0 {
		return i
	}
	return len(lowest)
}

// Imposes reports whether a rule pack applies to a fleet whose admins cannot unbind it.
func (n *Rules) Imposes(fleet string) bool {
	b := n.bindings.Load()
	return b != nil && len(n.applying(fleet)) > len(b.own[fleet])
}

func intentOf(s *task.Spec, m *task.Terms, agent string) policy.Intent {
	return policy.Intent{Fleet: s.Fleet, Action: s.Action, Target: s.Target, Agent: agent, By: s.SubmittedBy, Session: s.Session, Guarantee: s.Guarantee,
		Classification: m.Classification, Regulations: m.Regulations, Description: s.Description, Reversible: s.Reversible,
		Approvers: int(m.Approvers), Input: s.Input, Context: s.Context, InheritedClasses: s.InheritedClasses()}
}

// hookIntent returns the intent of a verify, rollback or check task. A hook acts for its original
// task, so it has that task's requester, description, context and data class, and also its input
// unless the hook has its own.
func hookIntent(of policy.Intent, h *task.Hook) policy.Intent {
	of.Action, of.Target, of.Guarantee, of.Reversible, of.Approvers = h.Action, h.Target, ledger.AtLeastOnce, false, 0
	if len(h.Input) > 0 {
		of.Input = h.Input
	}
	return of
}

// hook is a task that a task declares, with the decision on it.
type hook struct {
	name   string // for example "rollback migrate:db"
	intent policy.Intent
	decision
}

// decideHooks evaluates the hooks in a task's terms. in is the task's own intent.
func (n *Rules) decideHooks(in policy.Intent, m *task.Terms, packs []*compliance.Pack) (list []hook, e *api.Error) {
	var gate api.Gate
	var check task.Hook
	if len(m.Gate) > 0 && json.Unmarshal(m.Gate, &gate) == nil && gate.Check != nil {
		check = task.Hook{Action: gate.Check.Action, Target: cmp.Or(gate.Check.Target, in.Target), Input: gate.Check.Input}
	}
	for _, x := range [...]struct {
		role task.Role
		*task.Hook
	}{{task.RoleVerify, &m.Verify}, {task.RoleRollback, &m.Rollback}, {task.RoleCheck, &check}} {
		if !x.Declared() {
			continue
		}
		intent := hookIntent(in, x.Hook)
		d, e := n.decide(intent, packs)
		if e != nil {
			return nil, e
		}
		list = append(list, hook{x.role.String() + " " + x.Action + ":" + x.Target, intent, d})
	}
	return list, nil
}

// storedIntent returns the intent of an existing task, from the local replica.
func (n *Rules) storedIntent(t *task.Task) (policy.Intent, *api.Error) {
	s, m, agent := t.Spec, task.Terms{}, ""
	if t.Txn != nil {
		m = t.Txn.Terms
	}
	if t.Txn != nil && !t.Txn.Of.IsZero() {
		if of, ok, e := n.localTask(t.Txn.Of, intentPayloads); e != nil {
			return policy.Intent{}, e
		} else if ok {
			in, e := n.storedIntent(&of)
			in = hookIntent(in, &task.Hook{Action: s.Action, Target: s.Target, Input: s.Input})
			in.Approvers = int(m.Approvers)
			return in, e
		}
	}
	if replica := n.TaskShard(t.ID.Shard()); replica != nil && judgedByMessage(t) {
		var err error
		if s.Input, err = replica.RunMessage(t.ID); errors.Is(err, task.ErrPayloadGone) {
			return policy.Intent{}, problem.PayloadDamaged.Errorf("the message of task %s is damaged", t.ID)
		} else if err != nil {
			return policy.Intent{}, problem.Internal(err)
		}
	}
	if m.Self {
		agent = t.Agent
	}
	_, s.Context = spec.Untraced(s.Context)
	n.classify(&s, &m)
	return intentOf(&s, &m, agent), nil
}

// judgedByMessage reports whether a task is a keyed run, whose input is a state that no caller has requested.
func judgedByMessage(t *task.Task) bool {
	return t.Steps.Run.Key != "" && t.Steps.ForkedFrom.IsZero()
}

// intentPayloads are the fields that rules can read.
const intentPayloads = task.PayloadInput | task.PayloadContext

// localTask reads a task from the local replica. A task that cannot be read must not pass as one that does not exist.
func (n *Rules) localTask(id ledger.TaskID, want task.Payloads) (t task.Task, ok bool, e *api.Error) {
	m := n.TaskShard(id.Shard())
	if m == nil {
		return t, false, nil
	}
	t, ok, err := m.TaskWith(id, want)
	if err != nil {
		return t, false, problem.From(err)
	}
	return t, ok, nil
}
