package credential

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// Limits of the search for calls that a budget misses.
const (
	maxMissedNamed = 8       // callers in a warning
	maxMissedRows  = 1 << 15 // groups of costs that are read
)

// checkMissedCalls adds a health warning for each budget of the default fleet that has not counted a call of today or
// yesterday, because the call had neither a task nor a fleet. The costs report such a call under that fleet.
func (n *Credentials) checkMissedCalls(add route.AddCheck) {
	budgets := slices.DeleteFunc(slices.Clone(n.Budgets()), func(b *control.Budget) bool {
		return b.Fleet != api.DefaultFleet || b.Extension.EachCustomer
	})
	if len(budgets) == 0 {
		return
	}
	callers := n.fleetlessCallers()
	for _, b := range budgets {
		var missed []string
		hasCallLimit := b.Limit(control.MeterCalls) > 0 || b.Limit(control.MeterOpen) > 0
		for _, x := range callers {
			call := control.Call{Credential: x.Credential, Agent: x.Agent, Fleet: api.DefaultFleet}
			if b.Matches(&call) && (hasCallLimit || x.hasCost && limitsPeriod(b)) {
				missed = append(missed, fmt.Sprintf("%s with credential %s", x.Agent, x.Credential))
			}
		}
		missed = slices.Compact(missed)
		if len(missed) > maxMissedNamed {
			missed = append(missed[:maxMissedNamed], fmt.Sprintf("and %d more", len(missed)-maxMissedNamed))
		}
		if len(missed) > 0 {
			add.About(route.Subject{Object: b.Name})(route.LayerCommunication, "calls outside budget", route.CheckWarn,
				"give these callers tokens of fleet "+api.DefaultFleet+", or store the budget without --fleet",
				"calls with neither a task nor a fleet are reported under fleet %s, but this budget does not limit them: %s", api.DefaultFleet, strings.Join(missed, ", "))
		}
	}
}

// limitsPeriod reports whether a budget limits the money or tokens of a day or month.
func limitsPeriod(b *control.Budget) bool {
	meters := []control.Meter{control.MeterTokens, control.MeterNano, control.MeterMonthTokens, control.MeterMonthNano}
	return slices.ContainsFunc(meters, func(m control.Meter) bool { return b.Limit(m) > 0 })
}

type fleetlessCaller struct {
	control.FleetlessCaller
	hasCost bool
}

// fleetlessCallers returns the callers without a fleet since yesterday, sorted. One with costs may be listed twice.
func (n *Credentials) fleetlessCallers() (list []fleetlessCaller) {
	yesterday := max(n.LedgerMillis()/1000/daySeconds-1, 0)
	var costs *control.CostView
	n.Control.View(func(c *control.Control) {
		costs = c.Costs()
		for _, x := range c.FleetlessCallers(yesterday * daySeconds * 1000) {
			list = append(list, fleetlessCaller{FleetlessCaller: x})
		}
	})
	q := control.CostQuery{By: control.CostByFleet | control.CostByCredential | control.CostByAgent, FromDay: uint32(yesterday),
		Fleet: api.DefaultFleet, DefaultFleet: api.DefaultFleet, RawFleet: true}
	rows, _, _ := costs.Page(q, nil, maxMissedRows) // checkUnpriced reports a failure
	for _, r := range rows {
		if r.Fleet == "" {
			list = append(list, fleetlessCaller{control.FleetlessCaller{Credential: r.Credential, Agent: r.Agent}, true})
		}
	}
	slices.SortFunc(list, func(a, b fleetlessCaller) int {
		return cmp.Or(strings.Compare(a.Agent, b.Agent), strings.Compare(a.Credential, b.Credential))
	})
	return list
}
