package rules

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/policy"
)

func (n *Rules) parsePacks(bound []control.Pack) ([]*compliance.Pack, *api.Error) {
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
		return api.RulePack{}, errInvalidPack(err)
	}
	if e := cmp.Or(spec.CheckBy(in.By), spec.CheckNames("the pack's name", p.Name())); e != nil {
		return api.RulePack{}, e
	}
	if p.NeedsFormat3() {
		if err := n.RequireFormat(ctx, ledger.Format3, "a rule pack with data_classes, type or commands, or a manifest without enabled"); err != nil {
			return api.RulePack{}, err
		}
	}
	if p.NamesApprovers() {
		if err := n.RequireFormat(ctx, ledger.Format5, "a rule with allowed_approvers"); err != nil {
			return api.RulePack{}, err
		}
	}
	if !p.IsNative() {
		if err := n.Upgraded(ctx, "rule packs in the published format"); err != nil {
			return api.RulePack{}, err
		}
	}
	text = n.storedText(p.Name(), text)
	if err := n.CommitControl(ctx, &control.PackPut{Name: p.Name(), Text: text, By: in.By}, problem.RefusedPack); err != nil {
		return api.RulePack{}, err
	}
	return n.Pack(ctx, p.Name())
}

// storedText returns the stored text of a pack if it differs from text only in its line endings, and text otherwise.
func (n *Rules) storedText(name string, text []byte) []byte {
	unix := func(b []byte) string { return strings.ReplaceAll(string(b), "\r\n", "\n") }
	n.Control.View(func(c *control.Control) {
		for _, p := range c.Packs() {
			if p.Name == name && unix(p.Text) == unix(text) {
				text = p.Text
			}
		}
	})
	return text
}

// packsRequest requests packs from the control shard's leader.
type packsRequest struct {
	Names []string `json:"names,omitempty"`
	Fleet string   `json:"fleet,omitempty"` // if Names is empty, selects the packs bound to this fleet; only earlier releases send it
	Text  bool     `json:"text,omitempty"`
}

func (n *Rules) packsHere(ctx context.Context, q packsRequest) ([]api.RulePack, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return nil, err
	}
	var packs []control.Pack
	var bindings []control.Binding
	n.Control.View(func(c *control.Control) {
		packs, bindings = c.Packs(), c.Bindings()
		if q.Fleet != "" && len(q.Names) == 0 {
			packs = c.Binding(q.Fleet)
		}
	})
	if len(q.Names) > 0 {
		named := make([]control.Pack, len(q.Names))
		for k, name := range q.Names {
			i := slices.IndexFunc(packs, func(p control.Pack) bool { return p.Name == name })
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

// Stored returns all packs with their texts, from the local control replica.
func (n *Rules) Stored() (list []api.RulePack) {
	var packs []control.Pack
	var bindings []control.Binding
	n.Control.View(func(c *control.Control) { packs, bindings = c.Packs(), c.Bindings() })
	for _, p := range packs {
		x := n.renderPack(p, bindings)
		x.Text = string(p.Text)
		list = append(list, x)
	}
	return list
}

func (n *Rules) readPacks(ctx context.Context, q packsRequest) ([]api.RulePack, error) {
	return route.Read(ctx, n.Router, spec.ControlShard, route.MethodPacks, q, n.packsHere)
}

// visiblePacks is like readPacks, but hides the fleets that the caller may not access, and the packs that
// only those fleets use.
func (n *Rules) visiblePacks(ctx context.Context, q packsRequest) ([]api.RulePack, error) {
	list, err := n.readPacks(ctx, q)
	caller := api.CallerOf(ctx)
	if err != nil || !caller.Confined() {
		return list, err
	}
	hidden := func(fleet string) bool { return fleet != control.EveryFleet && !caller.Sees(fleet) }
	out := list[:0]
	for _, p := range list {
		used := len(p.Fleets)+len(p.PinnedIn) > 0
		p.Fleets, p.PinnedIn = slices.DeleteFunc(p.Fleets, hidden), slices.DeleteFunc(p.PinnedIn, hidden)
		if !used || len(p.Fleets)+len(p.PinnedIn) > 0 {
			out = append(out, p)
		} else if len(q.Names) > 0 {
			return nil, problem.NoPack(p.Name)
		}
	}
	return out, nil
}

// Packs lists the rule packs that the caller may see.
func (n *Rules) Packs(ctx context.Context) (api.PackPage, error) {
	list, err := n.visiblePacks(ctx, packsRequest{})
	return api.PackPage{Packs: list}, err
}

// Pack returns a rule pack, including its rules and text.
func (n *Rules) Pack(ctx context.Context, name string) (api.RulePack, error) {
	list, err := n.visiblePacks(ctx, packsRequest{Names: []string{name}, Text: true})
	if err != nil {
		return api.RulePack{}, err
	}
	p := list[0]
	if x, err := n.packs.pack(control.Pack{Name: p.Name, Text: []byte(p.Text)}); err == nil {
		if p.Rules, err = json.Marshal(x.Rules); err != nil {
			return p, err
		}
	}
	return p, nil
}

func (n *Rules) renderPack(p control.Pack, bindings []control.Binding) api.RulePack {
	out := api.RulePack{Name: p.Name, EnteredBy: p.By, EnteredAt: time.UnixMilli(p.Millis).UTC(), Fleets: []string{}, PinnedIn: n.pinnedIn(p.Name)}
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

// RemovePack deletes a rule pack that is neither bound to a fleet nor pinned.
func (n *Rules) RemovePack(ctx context.Context, name string) error {
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return e
	}
	if err := n.AwaitControl(ctx); err != nil {
		return err
	}
	if fleets := n.pinnedIn(name); len(fleets) > 0 {
		return problem.PackPinned(name, fleets[0])
	}
	return n.CommitControl(ctx, &control.PackRemove{Name: name, By: by}, problem.RefusedPack)
}

func renderDecision(d *compliance.Decision) api.ComplianceDecision {
	out := api.ComplianceDecision{Decision: "allow", Packs: append([]string{}, d.Packs...), Triggered: d.Triggered, Approvers: d.Approvers, Guarantee: d.Level,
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

// ruled builds the command that records the rule packs' decision in the audit log.
func ruled(id ledger.TaskID, in *policy.Intent, hash [32]byte, d *compliance.Decision) *task.Ruled {
	c := &task.Ruled{ID: id, Fleet: in.Fleet, Capability: in.Action + ":" + in.Target, Guarantee: in.Guarantee, By: in.By,
		Packs: strings.Join(d.Packs, ","), Classification: in.Classification, RequestHash: hash,
		Regulations: d.References(&compliance.Intent{Regulations: in.Regulations})}
	if d.Refused {
		c.Code = ledger.ComplianceRefused
	}
	c.Detail, c.Evidence = d.RecordDetail(), d.Evidence()
	return c
}
