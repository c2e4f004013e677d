package rules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// uncovered returns the mandatory regulations of a fleet for which it has no pack.
func (n *Rules) uncovered(fleet string) []compliance.Mandate {
	packs, _ := n.PacksOf(fleet) // a fleet with an unreadable pack accepts no task, and has its own check
	return compliance.Uncovered(packs)
}

// fleetsWithPacks returns * and the fleets that have packs of their own.
func (n *Rules) fleetsWithPacks() []string {
	b := n.bindings.Load()
	if b == nil {
		return nil
	}
	fleets := append([]string{control.EveryFleet}, slices.Sorted(maps.Keys(b.byFleet))...)
	return slices.Compact(fleets)
}

func describeUncovered(fleet string, list []compliance.Mandate) string {
	names := make([]string, len(list))
	for i, m := range list {
		names[i] = fmt.Sprintf("%.80q (manifest %s)", m.Regulation, m.Manifest)
	}
	return fmt.Sprintf("no rule pack of fleet %s covers these mandatory regulations, so they are not enforced: %s", fleet, strings.Join(names, ", "))
}

// maxWarnedFleets limits the fleets that the warning of a binding describes.
const maxWarnedFleets = 5

// mandateWarnings returns the warnings for a fleet's new binding. The packs of fleet * also concern the others.
func (n *Rules) mandateWarnings(bound string) (warnings []string) {
	fleets := []string{bound}
	if bound == control.EveryFleet {
		fleets = n.fleetsWithPacks()
	}
	for _, fleet := range fleets {
		list := n.uncovered(fleet)
		if len(list) > 0 && len(warnings) == maxWarnedFleets {
			return append(warnings, "quorate doctor lists the other fleets")
		} else if len(list) > 0 {
			warnings = append(warnings, describeUncovered(fleet, list)+"; bind a pack for each")
		}
	}
	return warnings
}

// checkMandates warns about each fleet that has no pack for a mandatory regulation.
func (n *Rules) checkMandates(add route.AddCheck) {
	for _, fleet := range n.fleetsWithPacks() {
		list := n.uncovered(fleet)
		if len(list) == 0 {
			continue
		}
		var bound []string
		n.Control.View(func(c *control.Control) {
			for _, p := range c.Binding(fleet) {
				bound = append(bound, p.Name)
			}
		})
		subject := route.Subject{Fleet: fleet}
		if fleet == control.EveryFleet {
			subject = route.Subject{}
		}
		arguments := strings.Join(append([]string{shellQuoted(fleet)}, bound...), " ")
		hint := fmt.Sprintf("upload a pack whose regulation has that name, and add it: quorate compliance bind %s PACK", arguments)
		add.About(subject)(route.LayerGovernance, "mandatory regulations", route.CheckWarn, hint, "%s", describeUncovered(fleet, list))
	}
}

// shellQuoted returns a name as one word of a shell command.
func shellQuoted(name string) string {
	if strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789._-") == "" {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
