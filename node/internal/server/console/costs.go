package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/credential"
)

const (
	costDays   = 7  // period covered by an agent's page
	costsShown = 20 // tasks listed on that page
)

// cost is the credential proxy usage, summed over days and credentials.
type cost struct {
	api.Cost
	Can api.Capability // the task's capability, if known
}

// Says formats the cost as money if the calls have a price, and as tokens otherwise.
func (c cost) Says() string {
	if c.Money > 0 {
		return fmt.Sprintf("%.*f", digits(c.Money), c.Money)
	}
	return grouped(c.TokensIn+c.TokensOut) + " tokens"
}

// digits returns the number of decimal places for an amount.
func digits(money float64) int {
	if money < 1 {
		return 4
	}
	return 2
}

// Tokens returns the sum of input and output tokens.
func (c cost) Tokens() uint64 { return c.TokensIn + c.TokensOut }

// costs returns the rows that match f by their keys, and their total.
func (v *visit) costs(f api.CostFilter, key func(*api.Cost) string) (by map[string]cost, total cost, e *api.Error) {
	l, e := load(v, credential.CostsOp, f)
	by = map[string]cost{}
	for i := range l.Costs {
		if x := &l.Costs[i]; !x.Remainder {
			by[key(x)] = cost{Cost: *x}
		}
	}
	return by, cost{Cost: l.Total}, e
}

// costOf fills in an agent's cost per task, most expensive first.
func (v *visit) costOf(x *oneAgent) {
	by, total, e := v.costs(api.CostFilter{AgentID: x.AgentID, FleetID: v.who.Fleet, Days: costDays, By: "task", Top: costsShown}, func(c *api.Cost) string { return c.TaskID })
	x.Cost, x.CostErr = total, e
	can := map[string]api.Capability{}
	for _, d := range x.Did {
		can[d.TaskID] = api.Capability{Action: d.Action, Target: d.Target}
	}
	for i := range x.Tasks {
		can[x.Tasks[i].TaskID] = api.Capability{Action: x.Tasks[i].Action, Target: x.Tasks[i].Target}
	}
	for _, c := range by {
		c.Can = can[c.TaskID]
		x.Costs = append(x.Costs, c)
	}
	slices.SortFunc(x.Costs, func(a, b cost) int {
		return cmp.Or(cmp.Compare(b.Money, a.Money), cmp.Compare(b.Tokens(), a.Tokens()), cmp.Compare(a.TaskID, b.TaskID))
	})
}
