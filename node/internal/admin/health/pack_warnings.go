package health

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// checkPacks warns about packs that let tasks pass unchecked, unless no fleet is bound to them.
func (n *Health) checkPacks(add route.AddCheck) {
	var bound []ledger.Pack
	n.Control.View(func(c *ledger.Control) {
		bindings := c.Bindings()
		for _, p := range c.Packs() {
			if slices.ContainsFunc(bindings, func(b ledger.Binding) bool { return slices.Contains(b.Packs, p.Name) }) {
				bound = append(bound, p)
			}
		}
	})
	var list []string
	for _, x := range bound {
		if p, err := compliance.Stored(x.Name, x.Text); err == nil {
			for _, warning := range p.Warnings() {
				list = append(list, fmt.Sprintf("%s (%s)", x.Name, warning))
			}
		}
	}
	if len(list) > 0 {
		add(7, "lenient rule packs", "warn", "upload and bind a corrected version; `quorate compliance example NAME` prints the latest version of a built-in pack",
			"these packs let some tasks pass unchecked: %s", firstFew(list))
	}
}
