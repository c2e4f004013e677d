package rules

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
)

// packObject is a rule pack in a configuration file.
type packObject struct {
	Name    string `json:"name,omitempty"`    // ID@version; optional, because the text states it
	Builtin string `json:"builtin,omitempty"` // ID or ID@version of an example, in place of Text
	Text    string `json:"text,omitempty"`
}

var (
	_ = ops.Manage(Ops, ops.Kind[packObject]{
		Name: "pack", Order: ops.OrderFirst, Key: []string{"name"},
		List: listPacks, Put: "put_pack", Remove: "remove_pack", Prepare: preparePack,
	})
	_ = ops.Manage(Ops, ops.Kind[api.FleetPacks]{
		Name: "binding", Order: ops.OrderMiddle, Key: []string{"fleet_id"}, ReadOnly: []string{"inherited"},
		List: ops.Stored((*Rules).storedBindings), Put: "bind_fleet", Remove: "bind_fleet", Prepare: requirePacks,
	})
)

// preparePack resolves a built-in pack and derives the name from the text.
func preparePack(p *packObject) error {
	if (p.Builtin == "") == (p.Text == "") {
		return problem.InvalidObject.Errorf("a pack needs exactly one of builtin, text and text_file").WithHint("for example builtin: soc2-basics")
	}
	if p.Builtin != "" {
		text, ok := compliance.ExampleNamed(p.Builtin)
		if !ok {
			return problem.InvalidObject.Errorf("unknown built-in pack %.80q", p.Builtin).WithHint("use one of %s", strings.Join(slices.Sorted(maps.Keys(compliance.Examples())), ", "))
		}
		p.Builtin, p.Text = "", string(text)
	}
	_, parsed, err := parsePack(p.Text)
	switch {
	case err != nil && p.Name != "": // an earlier release may have stored it; otherwise put_pack rejects it
	case err != nil:
		return errInvalidPack(err)
	case p.Name != "" && p.Name != parsed.Name():
		return problem.InvalidObject.Errorf("the text defines the pack %s", parsed.Name()).WithHint("correct or delete the field name")
	default:
		p.Name = parsed.Name()
	}
	return nil
}

// requirePacks keeps a forgotten field from unbinding a fleet.
func requirePacks(b *api.FleetPacks) error {
	if b.Packs == nil {
		return problem.InvalidObject.Errorf("packs is missing").WithHint("list the packs, or write packs: [] to unbind the fleet")
	}
	return nil
}

func listPacks(ctx context.Context, t *ops.Table) (all []packObject, err error) {
	page, err := ListPacksOp.Call(ctx, t, ops.None{})
	for _, p := range page.Packs {
		if p, err = GetPackOp.Call(ctx, t, p.Name); err != nil {
			return nil, err
		}
		all = append(all, packObject{Name: p.Name, Text: p.Text})
	}
	return all, err
}

func (n *Rules) storedBindings(context.Context) (all []api.FleetPacks, err error) {
	n.Control.View(func(c *control.Control) {
		for _, b := range c.Bindings() {
			all = append(all, api.FleetPacks{FleetID: b.Fleet, Packs: b.Packs})
		}
	})
	return all, nil
}
