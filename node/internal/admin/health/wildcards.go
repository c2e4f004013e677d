package health

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
)

// maxWildcardsListed limits the settings named in one check.
const maxWildcardsListed = 10

// checkWildcards warns about stored settings that contain a * where wildcards are not supported. It also
// lists, without a warning, settings whose * is a wildcard now but was a literal in earlier releases.
func (n *Health) checkWildcards(add route.AddCheck) {
	var changed, literal []string
	var packs []control.Pack
	n.Control.View(func(c *control.Control) {
		changed, literal, packs = changedWildcards(c, n.LedgerMillis()), literalWildcards(c, n.LedgerMillis()), c.Packs()
	})
	for _, x := range packs {
		if !bytes.Contains(x.Text, []byte("auto_approve")) { // avoid parsing other packs
			continue
		}
		if p, err := compliance.Stored(x.Name, x.Text); err == nil {
			for _, entry := range p.IgnoredApprovals() {
				literal = append(literal, fmt.Sprintf("pack %s (auto_approve %s)", x.Name, entry))
			}
		}
	}
	if len(changed) > 0 {
		add(route.LayerGovernance, "wildcards", route.CheckOK, "", "these patterns apply now, but earlier releases matched them literally: %s", firstFew(changed))
	}
	if len(literal) > 0 {
		add(route.LayerGovernance, "literal wildcards", route.CheckWarn, "use exact names; quorate help wildcards lists where wildcards are supported", "* is not a wildcard in: %s", firstFew(literal))
	}
}

// changedWildcards describes the gates and requirements that earlier releases matched literally.
func changedWildcards(c *control.Control, now int64) (list []string) {
	for _, x := range c.Documents(control.ClassGate) {
		var g api.NamedGate
		if json.Unmarshal(x.Text, &g) != nil { // reported by package quality
			continue
		}
		name := strings.TrimPrefix(x.Name, control.ClassGate+"/")
		if pattern.Has(g.FleetID) {
			list = append(list, fmt.Sprintf("gate %s (fleet %s)", name, g.FleetID))
		}
		if pattern.PartialCapability(g.Capability) {
			list = append(list, fmt.Sprintf("gate %s (%s)", name, g.Capability))
		}
	}
	for _, x := range eligibility.DemandsAt(c, now) {
		for _, d := range x.List {
			if pattern.PartialCapability(d.Capability) {
				list = append(list, fmt.Sprintf("requirement of fleet %s (%s)", x.Fleet, d.Capability))
			}
		}
	}
	return list
}

// literalWildcards describes the settings that have a * where only an exact name applies.
func literalWildcards(c *control.Control, now int64) (list []string) {
	note := func(literal bool, format string, args ...any) {
		if literal {
			list = append(list, fmt.Sprintf(format, args...))
		}
	}
	for _, x := range eligibility.DemandsAt(c, now) {
		note(pattern.Partial(x.Fleet), "requirements of fleet %s", x.Fleet)
	}
	for _, x := range c.Bindings() {
		note(pattern.Partial(x.Fleet), "packs of fleet %s", x.Fleet)
	}
	for _, x := range c.Credentials() {
		note(pattern.Has(x.Fleet), "credential %s (fleet %s)", x.Name, x.Fleet)
	}
	for _, x := range c.Budgets() {
		note(pattern.Has(x.Fleet+x.Credential), "budget %s (its fleet or credential)", x.Name)
	}
	c.EachAgent(func(_ int, a *control.Agent) {
		for _, x := range a.Capabilities {
			if pattern.Partial(x.Action) || pattern.Partial(x.Target) {
				list = append(list, fmt.Sprintf("agent %s (%s:%s)", a.ID, x.Action, x.Target))
			}
		}
	})
	return list
}

func firstFew(list []string) string {
	if more := len(list) - maxWildcardsListed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(list[:maxWildcardsListed], ", "), more)
	}
	return strings.Join(list, ", ")
}
