package rules

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/policy"
)

// PacksOf returns the packs bound to a fleet, as read from the local control replica. A binding
// takes effect on a node once that node has applied it.
func (n *Rules) PacksOf(fleet string) ([]*compliance.Pack, *api.Error) {
	var bound []ledger.Pack
	n.Control.View(func(c *ledger.Control) { bound = c.Binding(fleet) })
	if len(bound) == 0 {
		return nil, nil
	}
	return n.parsePacks(bound)
}

func (n *Rules) parsePacks(bound []ledger.Pack) ([]*compliance.Pack, *api.Error) {
	out := make([]*compliance.Pack, len(bound))
	for i, p := range bound {
		x, err := n.packs.pack(p)
		if err != nil {
			return nil, problem.PackUnreadable(p.Name, err)
		}
		out[i] = x
	}
	return out, nil
}

// PutPack validates and stores a rule pack.
func (n *Rules) PutPack(ctx context.Context, in api.PackText) (api.RulePack, error) {
	text, p, err := parsePack(in.Text)
	if err != nil {
		return api.RulePack{}, problem.RulePackInvalid.Errorf("%v", err)
	}
	if e := cmp.Or(spec.CheckBy(in.By), spec.CheckNames("the pack's name", p.Name())); e != nil {
		return api.RulePack{}, e
	}
	if p.NeedsFormat3() {
		if err := n.RequireFormat(ctx, ledger.Format3, "a rule pack with data_classes or type, or a manifest without enabled"); err != nil {
			return api.RulePack{}, err
		}
	}
	if !p.IsNative() {
		if err := n.Upgraded(ctx, "rule packs in the published format"); err != nil {
			return api.RulePack{}, err
		}
	}
	if err := n.CommitControl(ctx, &ledger.PackPut{Name: p.Name(), Text: text, By: in.By}, problem.RefusedPack); err != nil {
		return api.RulePack{}, err
	}
	return n.Pack(ctx, p.Name())
}

// packsRequest requests packs from the control shard's leader.
type packsRequest struct {
	Names []string `json:"names,omitempty"`
	Fleet string   `json:"fleet,omitempty"` // if Names is empty, selects the packs bound to this fleet
	Text  bool     `json:"text,omitempty"`
}

func (n *Rules) packsHere(ctx context.Context, q packsRequest) ([]api.RulePack, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return nil, err
	}
	var packs []ledger.Pack
	var bindings []ledger.Binding
	n.Control.View(func(c *ledger.Control) {
		packs, bindings = c.Packs(), c.Bindings()
		if q.Fleet != "" && len(q.Names) == 0 {
			packs = c.Binding(q.Fleet)
		}
	})
	if len(q.Names) > 0 {
		named := make([]ledger.Pack, len(q.Names))
		for k, name := range q.Names {
			i := slices.IndexFunc(packs, func(p ledger.Pack) bool { return p.Name == name })
			if i < 0 {
				return nil, problem.NoPack(name)
			}
			named[k] = packs[i]
		}
		packs = named
	}
	out := make([]api.RulePack, len(packs))
	for i, p := range packs {
		out[i] = n.renderPack(p, bindings)
		if q.Text {
			out[i].Text = string(p.Text)
		}
	}
	return out, nil
}

func (n *Rules) readPacks(ctx context.Context, q packsRequest) ([]api.RulePack, error) {
	return route.Read(ctx, n.Router, spec.ControlShard, route.MethodPacks, q, n.packsHere)
}

// Packs lists the rule packs.
func (n *Rules) Packs(ctx context.Context) (api.PackPage, error) {
	list, err := n.readPacks(ctx, packsRequest{})
	return api.PackPage{Packs: list}, err
}

// Pack returns a rule pack, including its rules and text.
func (n *Rules) Pack(ctx context.Context, name string) (api.RulePack, error) {
	list, err := n.readPacks(ctx, packsRequest{Names: []string{name}, Text: true})
	if err != nil {
		return api.RulePack{}, err
	}
	p := list[0]
	if x, err := n.packs.pack(ledger.Pack{Name: p.Name, Text: []byte(p.Text)}); err == nil {
		if p.Rules, err = json.Marshal(x.Rules); err != nil {
			return p, err
		}
	}
	return p, nil
}

func (n *Rules) renderPack(p ledger.Pack, bindings []ledger.Binding) api.RulePack {
	out := api.RulePack{Name: p.Name, EnteredBy: p.By, EnteredAt: time.UnixMilli(p.Millis).UTC(), Fleets: []string{}}
	for _, b := range bindings {
		if slices.Contains(b.Packs, p.Name) {
			out.Fleets = append(out.Fleets, b.Fleet)
		}
	}
	if x, err := n.packs.pack(p); err == nil {
		out.Title, out.Regulation, out.RuleCount, out.SHA256 = x.Title, x.Regulation, len(x.Rules), x.DigestHex()
	}
	return out
}

// RemovePack deletes a rule pack that is not bound to any fleet.
func (n *Rules) RemovePack(ctx context.Context, name string) error {
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return e
	}
	return n.CommitControl(ctx, &ledger.PackRemove{Name: name, By: by}, problem.RefusedPack)
}

// BindFleet replaces the packs of a fleet.
func (n *Rules) BindFleet(ctx context.Context, in api.FleetPacks) (api.FleetPacks, error) {
	if in.FleetID == "" || len(in.FleetID) > spec.MaxNameBytes {
		return api.FleetPacks{}, problem.Invalid("fleet_id is missing or too long")
	}
	if e := cmp.Or(spec.CheckBy(in.By), spec.CheckNames("fleet_id", in.FleetID)); e != nil {
		return api.FleetPacks{}, e
	}
	if e := spec.CheckText("fleet_id", in.FleetID); e != nil && len(in.Packs) > 0 { // unbinding must accept any name already stored
		return api.FleetPacks{}, e
	}
	if pattern.Has(in.FleetID) && len(in.Packs) > 0 {
		return api.FleetPacks{}, problem.Invalid("fleet_id does not support wildcards; bind the packs to each fleet by name")
	}
	err := n.CommitControl(ctx, &ledger.FleetBind{Fleet: in.FleetID, Packs: in.Packs, By: in.By}, problem.RefusedPack)
	if in.Packs == nil {
		in.Packs = []string{}
	}
	return api.FleetPacks{FleetID: in.FleetID, Packs: in.Packs}, err
}

// ValidateCompliance evaluates rule packs against a task without submitting it.
func (n *Rules) ValidateCompliance(ctx context.Context, in api.ComplianceRequest) (api.ComplianceDecision, error) {
	spec, apiErr := n.ParseSpec(&in.Task, n.LedgerMillis())
	if apiErr != nil {
		return api.ComplianceDecision{}, apiErr
	}
	terms, _, apiErr := n.ParseTerms(&in.Task, spec)
	if apiErr != nil {
		return api.ComplianceDecision{}, apiErr
	}
	list, err := n.readPacks(ctx, packsRequest{Names: in.Packs, Fleet: spec.Fleet, Text: true})
	if err != nil {
		return api.ComplianceDecision{}, err
	}
	bound := make([]ledger.Pack, len(list))
	for i, p := range list {
		bound[i] = ledger.Pack{Name: p.Name, Text: []byte(p.Text)}
	}
	packs, apiErr := n.parsePacks(bound)
	if apiErr != nil {
		return api.ComplianceDecision{}, apiErr
	}
	if in.Text != "" {
		_, p, err := parsePack(in.Text)
		if err != nil {
			return api.ComplianceDecision{}, problem.RulePackInvalid.Errorf("%v", err)
		}
		packs = append(packs, p)
	}
	d, err := compliance.Evaluate(packs, complianceIntent(intentOf(spec, &terms, in.AgentID)))
	if err != nil {
		return api.ComplianceDecision{}, problem.Invalid(err.Error())
	}
	return renderDecision(&d), nil
}

func renderDecision(d *compliance.Decision) api.ComplianceDecision {
	out := api.ComplianceDecision{Decision: "allow", Packs: d.Packs, Triggered: d.Triggered, Approvers: d.Approvers, Guarantee: d.Level,
		Violations: []api.RuleViolation{}}
	if v := d.Decisive(); v != nil {
		out.Decision = string(v.Effect)
	}
	for _, v := range d.Violations {
		out.Violations = append(out.Violations, api.RuleViolation{Pack: v.Pack, Rule: v.Rule, Reference: v.Reference, Severity: string(v.Severity),
			Effect: string(v.Effect), Message: v.Message, Why: v.Why, Evidence: v.Evidence})
	}
	return out
}

func complianceIntent(in policy.Intent) *compliance.Intent {
	return &compliance.Intent{Fleet: in.Fleet, Agent: in.Agent, Session: in.Session, Action: in.Action, Target: in.Target, Description: in.Description,
		Guarantee: in.Guarantee.String(), Reversible: in.Reversible, Approvers: in.Approvers, Classification: in.Classification,
		Regulations: in.Regulations, Input: in.Input, Context: in.Context, Recorded: true}
}

// ruling combines the decisions of the policy and the rule packs; the stricter one wins. The result d is nil
// if the intent triggers no pack rule.
func (n *Rules) ruling(in policy.Intent) (r policy.Ruling, d *compliance.Decision, e *api.Error) {
	r = n.policy(in)
	if !r.Refuse && !r.Approve && r.Approvers == 0 && n.IsTestFleet(in.Fleet) {
		r.Approve, r.Rule, r.Pack = true, "agent test", "fleet "+in.Fleet
	}
	packs, e := n.PacksOf(in.Fleet)
	if e != nil || len(packs) == 0 {
		return r, nil, e
	}
	x, err := compliance.Evaluate(packs, complianceIntent(in))
	if err != nil {
		return r, nil, problem.Invalid(err.Error())
	}
	if x.Triggered == 0 {
		return r, nil, nil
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
	return r, &x, nil
}

// ruled builds the command that records the rule packs' decision in the audit log.
func ruled(id ledger.TaskID, s *ledger.Spec, m *ledger.Terms, hash [32]byte, d *compliance.Decision) *ledger.Ruled {
	c := &ledger.Ruled{ID: id, Fleet: s.Fleet, Capability: s.Action + ":" + s.Target, Guarantee: s.Guarantee, By: s.SubmittedBy,
		Packs: strings.Join(d.Packs, ","), Classification: m.Classification, RequestHash: hash,
		Regulations: d.References(&compliance.Intent{Regulations: m.Regulations})}
	if d.Refused {
		c.Code = ledger.ComplianceRefused
	}
	var says []string
	for _, v := range d.Violations {
		says = append(says, fmt.Sprintf("%s: rule %s of %s: %s", v.Effect, v.Rule, v.Pack, v.Message))
	}
	if len(says) == 0 {
		says = []string{fmt.Sprintf("allowed by %d rules", d.Triggered)}
	}
	c.Detail, c.Evidence = strings.Join(says, "; "), compliance.Seen(d.Seen)
	return c
}

// registerHandlers registers the RPC handlers.
func (n *Rules) registerHandlers() {
	route.Handle(n.Router, route.MethodPacks, n.packsHere)
}
