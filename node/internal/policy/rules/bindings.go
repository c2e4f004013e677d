package rules

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// bindings is an immutable index of the packs that apply to each fleet. A pinned pack that does not
// exist has no text, so it fails to parse and stops the fleet's tasks.
type bindings struct {
	every   []control.Pack            // bound to fleet *
	byFleet map[string][]control.Pack // pinned, then bound
	all     map[string][]control.Pack // every, then byFleet
	own     map[string][]string       // names of the packs that only the fleet's administrator bound
	since   int64                     // ledger time at which this node loaded the index
}

// reloadBindings rebuilds the index from the local control replica.
func (n *Rules) reloadBindings() {
	b := &bindings{byFleet: map[string][]control.Pack{}, all: map[string][]control.Pack{}, own: map[string][]string{}, since: n.LedgerMillis()}
	n.Control.View(func(c *control.Control) {
		packs := c.Packs()
		for _, f := range n.Fleets.All() {
			for _, name := range f.PinnedPacks {
				p := control.Pack{Name: name}
				if i := slices.IndexFunc(packs, func(p control.Pack) bool { return p.Name == name }); i >= 0 {
					p = packs[i]
				}
				b.byFleet[f.FleetID] = append(b.byFleet[f.FleetID], p)
			}
		}
		for _, x := range c.Bindings() {
			if x.Fleet == control.EveryFleet {
				b.every = c.Binding(x.Fleet)
			} else {
				imposed, every := c.ImposedPacks(x.Fleet), c.Binding(control.EveryFleet)
				b.own[x.Fleet] = slices.DeleteFunc(slices.Clone(x.Packs), func(name string) bool {
					named := func(p control.Pack) bool { return p.Name == name }
					return slices.Contains(imposed, name) || slices.ContainsFunc(b.byFleet[x.Fleet], named) || slices.ContainsFunc(every, named)
				})
				b.byFleet[x.Fleet] = union(b.byFleet[x.Fleet], c.Binding(x.Fleet))
			}
		}
	})
	for fleet, packs := range b.byFleet {
		b.all[fleet] = union(b.every, packs)
	}
	if len(b.every)+len(b.byFleet) == 0 {
		b = nil
	}
	n.bindings.Store(b)
}

func union(a, b []control.Pack) []control.Pack {
	out := slices.Clone(a)
	for _, p := range b {
		if !slices.ContainsFunc(a, func(q control.Pack) bool { return q.Name == p.Name }) {
			out = append(out, p)
		}
	}
	return out
}

// applying returns the stored packs that apply to a fleet, in evaluation order. Packs that are bound
// to all fleets do not apply to agent tests, whose generated tasks could not satisfy them.
func (n *Rules) applying(fleet string) []control.Pack {
	b := n.bindings.Load()
	switch {
	case b == nil:
		return nil
	case len(b.every) == 0 || n.eligibility.IsTestFleet(fleet):
		return b.byFleet[fleet]
	case b.all[fleet] != nil:
		return b.all[fleet]
	}
	return b.every
}

// FleetsWithPacks returns the fleets that have packs besides those of all fleets, in any order.
func (n *Rules) FleetsWithPacks() (fleets []string) {
	b := n.bindings.Load()
	if b == nil {
		return nil
	}
	for fleet, packs := range b.byFleet {
		if len(packs) > 0 {
			fleets = append(fleets, fleet)
		}
	}
	return fleets
}

// PacksOf returns the packs that apply to a fleet, as read from the local control replica: those bound
// to all fleets, those pinned in its record, and those bound to it.
func (n *Rules) PacksOf(fleet string) ([]*compliance.Pack, *api.Error) {
	if stored := n.applying(fleet); len(stored) > 0 {
		return n.parsePacks(stored)
	}
	return nil, nil
}

// BindFleet replaces the packs that are bound to a fleet. A fleet's own administrator must keep the
// packs that a cluster administrator bound.
func (n *Rules) BindFleet(ctx context.Context, in api.FleetPacks) (api.FleetPacks, error) {
	if err := n.checkBinding(ctx, &in); err != nil {
		return api.FleetPacks{}, err
	}
	warning, err := n.addSuperseded(ctx, &in)
	if err != nil {
		return api.FleetPacks{}, err
	}
	c, err := n.bindCommand(ctx, &control.FleetBind{Fleet: in.FleetID, Packs: in.Packs, By: in.By})
	if err == nil {
		err = n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error {
			if o.Code == ledger.BadState {
				return problem.PackImposed(in.FleetID, o.Detail)
			}
			return problem.RefusedPack(o)
		})
	}
	if err != nil {
		return api.FleetPacks{}, err
	}
	n.Propagate(ctx)
	out := api.FleetPacks{FleetID: in.FleetID, Packs: append([]string{}, in.Packs...), Warning: warning}
	for _, p := range n.applying(in.FleetID) {
		if !slices.Contains(in.Packs, p.Name) {
			out.Inherited = append(out.Inherited, p.Name)
		}
	}
	if len(in.Packs) > 0 && api.CallerOf(ctx).Fleet == "" && n.unused(ctx, in.FleetID) {
		out.Warning = fmt.Sprintf("fleet %s is not declared and has no tasks or agents; check the name, or declare it with quorate fleet put", in.FleetID)
	}
	warnings := n.mandateWarnings(in.FleetID)
	if out.Warning != "" {
		warnings = append([]string{out.Warning}, warnings...)
	}
	if warning := n.nonToolsWarning(ctx, in.FleetID); warning != "" {
		warnings = append(warnings, warning+"; "+nonToolsRemedy)
	}
	out.Warning = strings.Join(warnings, "; ")
	return out, nil
}

func (n *Rules) checkBinding(ctx context.Context, in *api.FleetPacks) error {
	if in.FleetID == "" || len(in.FleetID) > spec.MaxNameBytes {
		return problem.Invalid("fleet_id is missing or too long")
	}
	if e := cmp.Or(spec.CheckBy(in.By), spec.CheckNames("fleet_id", in.FleetID)); e != nil {
		return e
	}
	if len(in.Packs) == 0 { // unbinding must accept any name already stored
		return nil
	}
	if e := spec.CheckText("fleet_id", in.FleetID); e != nil {
		return e
	}
	switch {
	case pattern.Partial(in.FleetID):
		return problem.Invalid("fleet_id does not support partial wildcards; name one fleet, or use * alone for all fleets")
	case in.FleetID == control.EveryFleet:
		return n.RequireFormat(ctx, ledger.Format3, "binding packs to all fleets")
	}
	return nil
}

// bindCommand returns the command for a binding. Before format 3, the ledger does not record who
// bound a pack, so a fleet's administrator can only add packs.
func (n *Rules) bindCommand(ctx context.Context, c *control.FleetBind) (ledger.Command, error) {
	if api.CallerOf(ctx).Fleet == "" {
		return c, nil
	}
	if err := n.AwaitControl(ctx); err != nil {
		return nil, err
	}
	if n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		return (*control.FleetBindOwn)(c), nil
	}
	var imposed []string
	n.Control.View(func(x *control.Control) { imposed = x.ImposedPacks(c.Fleet) })
	if slices.ContainsFunc(imposed, func(name string) bool { return !slices.Contains(c.Packs, name) }) {
		return nil, problem.PackImposed(c.Fleet, strings.Join(imposed, " "))
	}
	return c, nil
}

// unused reports whether a fleet is known to have no record, no agents and no tasks.
func (n *Rules) unused(ctx context.Context, fleet string) bool {
	if fleet == control.EveryFleet || fleet == api.DefaultFleet || n.Fleets.Of(fleet) != nil {
		return false
	}
	used := false
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) { used = used || n.Fleets.HomeOf(a).Fleet == fleet })
	})
	if used {
		return false
	}
	used, err := n.Fleets.HasTasks(ctx, fleet)
	return err == nil && !used
}

// pinnedIn returns the fleets whose records pin a pack.
func (n *Rules) pinnedIn(pack string) (fleets []string) {
	for _, f := range n.Fleets.All() {
		if slices.Contains(f.PinnedPacks, pack) {
			fleets = append(fleets, f.FleetID)
		}
	}
	return fleets
}

// CheckFleet validates the auto-approval patterns and pinned packs of a fleet record.
func (n *Rules) CheckFleet(ctx context.Context, f *api.Fleet) error {
	for _, p := range f.AutoApprove {
		if err := eligibility.CheckAutoApprove(p); err != nil {
			return problem.InvalidFleet.Errorf("auto_approve: %v", err)
		}
	}
	for i, name := range f.PinnedPacks {
		if slices.Contains(f.PinnedPacks[:i], name) {
			return problem.InvalidFleet.Errorf("pinned_packs lists %.80q twice", name)
		}
	}
	if len(f.PinnedPacks) == 0 {
		return nil
	}
	_, err := n.readPacks(ctx, packsRequest{Names: f.PinnedPacks})
	return err
}

// addSuperseded stores the earlier versions of built-in packs that a binding names, if the cluster has the
// unedited latest version instead. Scripts for an earlier release upload the output of quorate compliance
// example and then bind the version that it used to print. The result is a warning, or "".
func (n *Rules) addSuperseded(ctx context.Context, in *api.FleetPacks) (warning string, err error) {
	if api.CallerOf(ctx).Fleet != "" {
		return "", nil
	}
	for _, name := range in.Packs {
		id, _, _ := strings.Cut(name, "@")
		text, builtIn := compliance.ExampleNamed(name)
		latest, _ := compliance.ExampleNamed(id)
		if !builtIn || bytes.Equal(text, latest) {
			continue
		}
		if err := n.AwaitControl(ctx); err != nil {
			return "", err
		}
		var stored []control.Pack
		n.Control.View(func(c *control.Control) { stored = c.Packs() })
		newer := slices.IndexFunc(stored, func(p control.Pack) bool { return bytes.Equal(bytes.TrimSpace(p.Text), bytes.TrimSpace(latest)) })
		if newer < 0 || slices.ContainsFunc(stored, func(p control.Pack) bool { return p.Name == name }) {
			continue
		}
		if _, err := n.PutPack(ctx, api.PackText{Text: string(text), By: in.By}); err != nil {
			return "", err
		}
		warning = fmt.Sprintf("added the superseded built-in pack %s; bind %s for its stricter rules", name, stored[newer].Name)
	}
	return warning, nil
}
