package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/problem"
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

// costRowsShown limits the rows of the table on the costs page.
const costRowsShown = 50

// The choices on the costs page.
var (
	costPeriods    = []string{"7", "30", "90"}
	costDimensions = []string{"model", "credential", "fleet", "customer", "agent", "task", "day"}
)

type costReport struct {
	Days, By            string
	Periods, Dimensions []string
	Total               cost
	Chart               costChart
	Rows                []costLine
	Cut                 bool // there may be more rows
	Err                 *api.Error
}

type costLine struct {
	cost
	Name, Link string
}

// costChart has one bar per day. It shows money, or tokens if no call has a price.
type costChart struct {
	First, Last string
	Peak        cost
	Bars        []costBar
}

// costBar is a day's bar. Coordinates are percentages; the estimated part is on top.
type costBar struct {
	X, W, Y, H, Estimated float64
	Says                  string
}

// ReportedY and ReportedH describe the part of the bar below the estimate.
func (b costBar) ReportedY() float64 { return b.Y + b.Estimated }
func (b costBar) ReportedH() float64 { return b.H - b.Estimated }

// Amount formats money, or returns "" for none.
func (costReport) Amount(money float64) string {
	if money == 0 {
		return ""
	}
	return fmt.Sprintf("%.*f", digits(money), money)
}

func (v *visit) costPage() (*page, error) {
	q := v.r.URL.Query()
	r := costReport{Days: cmp.Or(q.Get("days"), "30"), By: cmp.Or(q.Get("by"), costDimensions[0]), Periods: costPeriods, Dimensions: costDimensions}
	if !slices.Contains(costPeriods, r.Days) || !slices.Contains(costDimensions, r.By) {
		return nil, problem.BadParameter.Errorf("days must be one of %v, and by one of %v", costPeriods, costDimensions).WithHint("quorate budget costs accepts any date range")
	}
	days, _ := strconv.Atoi(r.Days)
	daily, err := load(v, credential.CostsOp, api.CostFilter{FleetID: v.who.Fleet, Days: days, By: "day"})
	var top api.CostList
	if err == nil {
		top, err = load(v, credential.CostsOp, api.CostFilter{FleetID: v.who.Fleet, Days: days, By: r.By, Top: costRowsShown})
	}
	r.Err, r.Total, r.Chart, r.Cut = err, cost{Cost: daily.Total}, chartOf(&daily, v.now, days), len(top.Costs) == costRowsShown
	for _, x := range top.Costs {
		r.Rows = append(r.Rows, lineOf(x, r.By))
	}
	return &page{Name: "costs", View: "costs", Title: "Costs", Body: r}, nil
}

func lineOf(x api.Cost, by string) costLine {
	l := costLine{cost: cost{Cost: x}, Name: cmp.Or(x.Model, x.Credential, x.FleetID, x.AgentID, x.TaskID, x.Day, x.Customer)} // only one is set
	switch {
	case x.Remainder:
		l.Name = "older calls, no longer stored by " + by
	case l.Name == "":
		l.Name = "no " + by
	case by == "task":
		l.Link = link("tasks/" + x.TaskID)
	case by == "customer":
		l.Link = link("tasks", "customer", x.Customer, "state", "all")
	}
	return l
}

func chartOf(daily *api.CostList, now time.Time, days int) costChart {
	first := now.UTC().Truncate(24*time.Hour).AddDate(0, 0, 1-days)
	c := costChart{First: first.Format("2 Jan"), Last: now.UTC().Format("2 Jan")}
	size := func(x *api.Cost) float64 {
		if daily.Total.Money > 0 {
			return x.Money
		}
		return float64(x.TokensIn + x.TokensOut)
	}
	for _, x := range daily.Costs {
		if size(&x) > size(&c.Peak.Cost) {
			c.Peak.Cost = x
		}
	}
	slot := 100 / float64(days)
	for _, x := range daily.Costs {
		day, err := time.Parse(time.DateOnly, x.Day)
		if err != nil || size(&x) == 0 {
			continue
		}
		b := costBar{X: (day.Sub(first).Hours()/24 + .1) * slot, W: .8 * slot, H: max(100*size(&x)/size(&c.Peak.Cost), 1), Says: day.Format("2 Jan: ") + cost{Cost: x}.Says()}
		if b.Y = 100 - b.H; x.Money > 0 {
			b.Estimated = b.H * x.Estimated.Money / x.Money
		}
		c.Bars = append(c.Bars, b)
	}
	return c
}
