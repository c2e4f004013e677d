package rules

import (
	"cmp"
	"context"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/policy"
)

// ValidateCompliance evaluates every control for a task without submitting it.
func (n *Rules) ValidateCompliance(ctx context.Context, in api.ComplianceRequest) (api.ComplianceDecision, error) {
	none := api.ComplianceDecision{}
	s, e := n.ParseSpec(&in.Task, n.LedgerMillis())
	if e != nil {
		return none, e
	}
	m, _, e := n.ParseTerms(&in.Task, s)
	if e != nil {
		return none, e
	}
	packs, err := n.packsToValidate(ctx, &in, s.Fleet)
	if err != nil {
		return none, err
	}
	s.SubmittedBy, m.Gate = api.CallerOf(ctx).Name, in.Task.Gate
	n.classify(s, &m)
	intent := intentOf(s, &m, in.AgentID)
	d, e := n.decide(intent, packs)
	hooks, e2 := n.decideHooks(intent, &m, packs)
	if e = cmp.Or(e, e2); e != nil {
		return none, e
	}
	d.nameApprovalRule()
	need := approvalsNeeded(max(s.Guarantee, d.Guarantee), int(m.Approvers), d.Ruling)
	controls := append(n.intentControls(ctx, s, &intent, &d, hooks), d.named.explain(approvalControl(0, need, d.Rule, d.Pack, d.Approve)))
	controls = append(controls, n.agentControls(&intent, in.AgentID, need > 0)...)
	out := renderDecision(&d.packs)
	out.Controls = append(controls, n.GateControls(&task.Task{Spec: *s, Txn: &task.Txn{Terms: m}})...)
	for _, c := range out.Controls {
		if c.Verdict == api.ControlRefuse {
			out.Decision = c.Verdict
		}
	}
	return out, nil
}

// packsToValidate returns the packs that a request names, or else those of the fleet, and then its own pack.
func (n *Rules) packsToValidate(ctx context.Context, in *api.ComplianceRequest, fleet string) ([]*compliance.Pack, error) {
	if err := n.AwaitControl(ctx); err != nil {
		return nil, err
	}
	stored := n.applying(fleet)
	if len(in.Packs) > 0 {
		list, err := n.visiblePacks(ctx, packsRequest{Names: in.Packs, Text: true})
		if err != nil {
			return nil, err
		}
		stored = nil
		for _, p := range list {
			stored = append(stored, control.Pack{Name: p.Name, Text: []byte(p.Text)})
		}
	}
	packs, e := n.parsePacks(stored)
	if e != nil {
		return nil, e
	}
	if in.Text != "" {
		_, p, err := parsePack(in.Text)
		if err != nil {
			return nil, errInvalidPack(err)
		}
		packs = append(packs, p)
	}
	return packs, nil
}

// Explain returns each control's verdict on a task of a local replica, under the current rules.
func (n *Rules) Explain(ctx context.Context, id ledger.TaskID) []api.Control {
	t, ok, e := n.localTask(id, task.AllPayloads)
	if e != nil {
		return []api.Control{{Control: "rule", Verdict: api.ControlRefuse, Detail: e.Detail}}
	}
	if !ok || t.Txn != nil && t.Txn.Role == task.RoleSaga { // no agent performs a saga
		return nil
	}
	var m task.Terms
	if t.Txn != nil {
		m = t.Txn.Terms
	}
	in, d, e := n.decideStored(&t)
	if e != nil {
		return []api.Control{{Control: "rule", Verdict: api.ControlRefuse, Detail: e.Detail}}
	}
	d.nameApprovalRule()
	packs, _ := n.PacksOf(in.Fleet) // these calls fail only if decideStored does
	hooks, _ := n.decideHooks(in, &m, packs)
	_, need := approvalsOf(&t, d.Ruling)
	if given := len(t.Txn.Consents()); given < in.Approvers && len(packs) > 0 { // a rule is met by approvals that were given, not just required
		unmet := in
		unmet.Approvers = given
		if x, e := n.decideUnmasked(unmet, m.ToolCall, packs); e == nil && !x.Refuse {
			d.packs = x.packs
		}
	}
	if need <= int(m.Approvers) && (need > 0 || m.Rule != "") {
		d.Rule, d.Pack = m.Rule, m.Pack
	}
	agent := in.Agent
	if t.State == ledger.StateRunning || t.State == ledger.StateUnknown || t.State == ledger.StateCompleted {
		agent = t.Agent
	} else if table := n.LeaseTable(id.Shard()); table != nil {
		l, _, _ := table.Overlay(id)
		agent = cmp.Or(l.Agent, agent)
	}
	have := len(t.Txn.Consents())
	controls := append(n.intentControls(ctx, &t.Spec, &in, &d, hooks), d.named.explain(approvalControl(have, need, d.Rule, d.Pack, d.Approve)))
	if c := &controls[0]; c.Verdict == api.ControlRefuse {
		c.Verdict, c.Detail = string(compliance.Warn), "not declared, so the fleet accepts no new tasks"
	}
	for _, c := range n.agentControls(&in, agent, have+need > 0) {
		if m.ToolCall == task.ToolCallOfTask {
			c = api.Control{Control: c.Control, Verdict: api.ControlNotApplicable, Detail: "it applies to the task that calls the tool"}
		}
		controls = append(controls, c)
	}
	return append(controls, n.GateControls(&t)...)
}

// intentControls returns the verdicts on the fleet, the data class, the policy, the rules and the hooks.
func (n *Rules) intentControls(ctx context.Context, s *task.Spec, in *policy.Intent, d *decision, hooks []hook) []api.Control {
	fleet := api.Control{Control: "fleet", Name: in.Fleet, Verdict: api.ControlPass, Detail: "declared"}
	if e := n.Admit(ctx, in.Fleet); e != nil {
		fleet.Verdict, fleet.Detail = api.ControlRefuse, e.Detail
	} else if n.Fleets.Of(in.Fleet) == nil {
		fleet.Detail = "not declared, which the cluster allows"
	}
	class := api.Control{Control: "data_class", Name: in.Classification, Verdict: api.ControlPass}
	if in.Classification == "" {
		class.Verdict, class.Detail = api.ControlNotApplicable, "the task names none, and its fleet has no default"
	} else if !namesClass(s) && in.Classification == n.Fleets.DefaultClass(in.Fleet) {
		class.Detail = "the fleet's default"
	}
	list := []api.Control{fleet, class}
	if n.policy != nil {
		list = append(list, rulingControl("policy", d.own.Rule, d.own, in.Guarantee))
	}
	for _, v := range d.packs.Verdicts {
		if list = append(list, api.Control{Control: "rule", Name: v.Pack + "/" + v.Rule, Verdict: v.Outcome, Detail: v.Why}); v.Rule == compliance.ClassRule {
			list[1].Verdict, list[1].Detail = v.Outcome, v.Why
		}
	}
	for _, h := range hooks {
		c := rulingControl("hook", h.name, h.Ruling, ledger.AtLeastOnce)
		if c.Verdict == string(compliance.RaiseLevel) { // see approvalsOf
			if c.Verdict = api.ControlRequireApproval; h.Approve {
				c.Verdict, c.Detail = api.ControlPass, ""
			}
		}
		list = append(list, c)
	}
	return list
}

func rulingControl(control, name string, r policy.Ruling, level ledger.Guarantee) api.Control {
	c := api.Control{Control: control, Name: name, Detail: errRule(r).Detail}
	switch {
	case r.Refuse:
		c.Verdict = api.ControlRefuse
	case r.Approvers > 0:
		c.Verdict = api.ControlRequireApproval
	case r.Guarantee > level:
		c.Verdict = string(compliance.RaiseLevel)
	default:
		c.Verdict, c.Detail = api.ControlPass, ""
	}
	return c
}

// nameApprovalRule makes a refusal name the rule that requires approval, if any, instead of the refusing one.
func (d *decision) nameApprovalRule() {
	if !d.Refuse {
		return
	}
	d.Rule, d.Pack = "", ""
	for _, v := range d.packs.Verdicts {
		if v.Outcome == api.ControlRequireApproval {
			d.Rule, d.Pack = v.Rule, v.Pack
			return
		}
	}
}

func approvalControl(have, need int, rule, pack string, waived bool) api.Control {
	c := api.Control{Control: "approval", Verdict: api.ControlPass, Detail: fmt.Sprintf("%d of %d", have, need)}
	switch {
	case need == 0 && waived:
		c.Detail = fmt.Sprintf("waived by %s (%s)", rule, pack)
		return c
	case need == 0:
		c.Verdict, c.Detail = api.ControlNotApplicable, "none required"
		return c
	case have < need:
		c.Verdict = api.ControlRequireApproval
	}
	if rule != "" && !waived {
		c.Detail += fmt.Sprintf(", required by rule %s (%s)", rule, pack)
	}
	return c
}

// agentControls returns the verdicts on the certificate and the autonomy of an agent, which may be unknown.
func (n *Rules) agentControls(in *policy.Intent, agent string, approved bool) []api.Control {
	capability := in.Action + ":" + in.Target
	needs, tier := n.eligibility.Needs(in.Fleet, capability), n.eligibility.AutonomyOf(in.Fleet)
	certificate := api.Control{Control: "certificate", Verdict: api.ControlNotApplicable, Detail: "none required"}
	if needs != control.TierNone {
		certificate.Name, certificate.Verdict, certificate.Detail = needs.String(), api.ControlPending, "only an agent with this certificate receives the task"
	}
	if agent != "" {
		if e := n.eligibility.CheckCertificate(in.Fleet, capability, agent); e != nil {
			certificate.Verdict, certificate.Detail = api.ControlRefuse, e.Detail
		} else if needs != control.TierNone {
			certificate.Verdict, certificate.Detail = api.ControlPass, "agent "+agent+" has it"
		}
	}
	autonomy := api.Control{Control: "autonomy", Name: tier, Verdict: api.ControlPass}
	switch {
	case tier == "":
		autonomy.Verdict, autonomy.Detail = api.ControlNotApplicable, "no trust tier required"
	case approved || n.eligibility.Approves(in.Fleet, capability):
		autonomy.Detail = "any agent may perform an approved task"
	case agent == "":
		autonomy.Verdict, autonomy.Detail = api.ControlPending, "an agent below this trust tier receives the task only after an approval"
	case n.eligibility.Distrusts(n.Ctx, in.Fleet, capability, agent) != "":
		autonomy.Verdict, autonomy.Detail = api.ControlRequireApproval, "agent "+agent+" is below this trust tier"
	default:
		autonomy.Detail = "agent " + agent + " meets this trust tier"
	}
	return []api.Control{certificate, autonomy}
}
