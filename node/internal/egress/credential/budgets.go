package credential

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/sorting"
	"github.com/quorate/quorate/node/internal/spec"
)

// Budget limits.
const (
	maxLimit    = 1 << 50
	maxMoney    = 1e6 // highest daily spending limit that a budget may set
	nano        = 1e9
	nearlySpent = 80 // `quorate doctor` warns once this percentage of a budget is spent
)

// Budgets returns the current budgets. The result is shared and must not be modified.
func (n *Credentials) Budgets() []*ledger.Budget { return *n.budgets.Load() }

// PutBudget creates or updates a budget. An update does not reset the amount spent.
func (n *Credentials) PutBudget(ctx context.Context, in api.Budget) (api.Budget, error) {
	in.FleetManaged = in.FleetManaged || api.CallerOf(ctx).Fleet != ""
	if err := checkBudget(&in); err != nil {
		return api.Budget{}, err
	}
	if err := n.admit(ctx, in.FleetID); err != nil {
		return api.Budget{}, err
	}
	if err := n.Upgraded(ctx, "budgets"); err != nil {
		return api.Budget{}, err
	}
	b := &ledger.BudgetPut{Budget: ledger.Budget{Name: in.Name, Credential: in.Credential, Fleet: in.FleetID, Agent: in.Agent, Each: in.Each, By: in.By}}
	b.Limits = [ledger.NumMeters]uint64{ledger.MeterCalls: in.Calls, ledger.MeterTokens: in.Tokens, ledger.MeterNano: uint64(math.Round(in.Money * nano)), ledger.MeterOpen: in.Open}
	manager := ""
	if in.FleetManaged {
		manager = in.FleetID
	}
	if err := n.changeBudget(ctx, in.Name, manager, b, problem.NameTaken("budget", in.Name)); err != nil {
		return api.Budget{}, err
	}
	b.Millis = n.LedgerMillis()
	out := budgetToAPI(&b.Budget, in.FleetManaged)
	out.Warning = n.budgetWarning(&b.Budget)
	return out, nil
}

// changeBudget commits a put or a removal. manager is the fleet that manages the budget, if any. The
// error is hidden if the name belongs to a budget that the caller may not see.
func (n *Credentials) changeBudget(ctx context.Context, name, manager string, c ledger.Command, hidden *api.Error) error {
	if manager != "" {
		err := n.CheckControl(ctx, func() (err error) {
			n.Control.View(func(c *ledger.Control) {
				for _, b := range c.Budgets() {
					if b.Name == name {
						err = stored{"budget", name, b.Fleet, c.ManagedBy(ledger.TableBudgets, name) != ""}.checkChange(ctx, hidden)
					}
				}
			})
			return err
		})
		if err != nil {
			return err
		}
		if c, err = n.managed(ctx, manager, c); err != nil {
			return err
		}
	}
	err := n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error {
		if o.Code == ledger.Exists {
			return hidden
		}
		return problem.RefusedOr(problem.NoBudget(name))(o)
	})
	if err == nil {
		n.Propagate(ctx)
	}
	return err
}

func checkBudget(in *api.Budget) error {
	switch {
	case in.Name == "" || len(in.Name) > maxNameBytes || strings.Trim(in.Name, nameChars) != "" || strings.Trim(in.Name, ".") == "":
		return problem.InvalidBudget.Errorf("name %.80q must be 1 to %d letters, digits, dots, hyphens or underscores", in.Name, maxNameBytes)
	case in.Calls == 0 && in.Tokens == 0 && in.Money == 0 && in.Open == 0:
		return problem.InvalidBudget.Errorf("a budget needs a limit: calls_per_minute, tokens_per_day, money_per_day or calls_at_once")
	case max(in.Calls, in.Tokens, in.Open) > maxLimit || !(in.Money >= 0 && in.Money <= maxMoney) || in.Money > 0 && in.Money < 1e-6:
		return problem.InvalidBudget.Errorf("a limit is out of range: counts must be 0 to %d, and money_per_day 0 or 0.000001 to %.0f", uint64(maxLimit), maxMoney)
	case in.FleetManaged && in.FleetID == "":
		return problem.InvalidBudget.Errorf("fleet_managed requires fleet_id")
	case pattern.Has(in.FleetID + in.Credential):
		return problem.InvalidBudget.Errorf("fleet_id and credential do not support wildcards; give an exact name, or omit the field to match all")
	}
	if e := spec.CheckBy(in.By); e != nil {
		return e
	}
	for field, name := range map[string]string{"credential": in.Credential, "fleet_id": in.FleetID, "agent": in.Agent} {
		if e := cmp.Or(spec.CheckNames(field, name), spec.CheckText(field, name)); e != nil {
			return e
		}
	}
	return nil
}

// RemoveBudget deletes a budget.
func (n *Credentials) RemoveBudget(ctx context.Context, name string) error {
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return e
	}
	if err := n.Upgraded(ctx, "budgets"); err != nil {
		return err
	}
	return n.changeBudget(ctx, name, api.CallerOf(ctx).Fleet, &ledger.BudgetRemove{Name: name, By: by}, problem.NoBudget(name))
}

// BudgetList returns the budgets that the caller may see, sorted by name, with their current usage.
func (n *Credentials) BudgetList(ctx context.Context) (api.BudgetList, error) {
	list, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodBudgets, none{}, n.budgetsHere)
	c := api.CallerOf(ctx)
	if !c.Confined() {
		return list, err
	}
	list.Budgets = slices.DeleteFunc(list.Budgets, func(b api.Budget) bool {
		x, known := n.Known(b.Credential)
		return !visible(&c, b.FleetID) || b.FleetID == "" && known && !visible(&c, x.Fleet)
	})
	for i := range list.Budgets {
		if b := &list.Budgets[i]; b.FleetID == "" { // a cluster-wide budget lists the agents of every fleet
			b.Use = slices.DeleteFunc(b.Use, func(u api.BudgetUse) bool {
				home := n.fleets.LocalHome(u.AgentID)
				return u.AgentID != "" && (home.Fleet == "" || !home.VisibleTo(&c))
			})
		}
	}
	return list, err
}

func (n *Credentials) budgetsHere(ctx context.Context, _ none) (api.BudgetList, error) {
	out := api.BudgetList{Budgets: []api.Budget{}}
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return out, err
	}
	now := n.LedgerMillis()
	n.Control.View(func(c *ledger.Control) {
		shares := c.Shares()
		for _, b := range c.Budgets() {
			v := budgetToAPI(b, c.ManagedBy(ledger.TableBudgets, b.Name) != "")
			for _, s := range shares {
				if s.Budget == b.Name && s.Window == s.Meter.Window(now) && b.Limits[s.Meter] > 0 {
					v.Use = append(v.Use, use(b, s))
				}
			}
			out.Budgets = append(out.Budgets, v)
		}
	})
	return out, nil
}

// fields maps each meter to the API field name of its limit.
var fields = [ledger.NumMeters]string{ledger.MeterCalls: "calls_per_minute", ledger.MeterTokens: "tokens_per_day", ledger.MeterNano: "money_per_day", ledger.MeterOpen: "calls_at_once"}

func use(b *ledger.Budget, s *ledger.Share) api.BudgetUse {
	u := api.BudgetUse{Limit: fields[s.Meter], AgentID: s.Of, Percent: int(float64(s.Drawn) / float64(b.Limits[s.Meter]) * 100)}
	if s.Meter != ledger.MeterOpen {
		u.Until = time.UnixMilli((s.Window + 1) * s.Meter.Period()).UTC()
	}
	return u
}

func budgetToAPI(b *ledger.Budget, fleetManaged bool) api.Budget {
	at := time.UnixMilli(b.Millis).UTC()
	return api.Budget{Name: b.Name, Credential: b.Credential, FleetID: b.Fleet, Agent: b.Agent, Each: b.Each, Calls: b.Limits[ledger.MeterCalls], Tokens: b.Limits[ledger.MeterTokens],
		Money: float64(b.Limits[ledger.MeterNano]) / nano, Open: b.Limits[ledger.MeterOpen], By: b.By, PutAt: &at, FleetManaged: fleetManaged}
}

// Costs returns the costs of proxied calls, sorted by day and then by amount, both descending.
func (n *Credentials) Costs(ctx context.Context, f api.CostFilter) (api.CostList, error) {
	return route.Read(ctx, n.Router, spec.ControlShard, route.MethodCosts, costRequest{f, api.CallerOf(ctx).Hidden()}, n.costsHere)
}

type costRequest struct {
	api.CostFilter
	Hidden []string `json:"hidden,omitempty"` // fleets to omit
}

func (n *Credentials) costsHere(ctx context.Context, f costRequest) (api.CostList, error) {
	out := api.CostList{Costs: []api.Cost{}}
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return out, err
	}
	today := n.LedgerMillis() / ledger.MeterTokens.Period()
	n.Control.View(func(c *ledger.Control) {
		for _, s := range c.Spends() {
			task := ""
			if !s.Task.IsZero() {
				task = s.Task.String()
			}
			if f.AgentID != "" && f.AgentID != s.Agent || f.TaskID != "" && f.TaskID != task || f.Days > 0 && int64(s.Day) <= today-int64(f.Days) {
				continue
			}
			if fleet := cmp.Or(s.Fleet, api.DefaultFleet); f.FleetID != "" && f.FleetID != fleet || slices.Contains(f.Hidden, fleet) {
				continue
			}
			x := api.Cost{Day: time.Unix(int64(s.Day)*24*3600, 0).UTC().Format(time.DateOnly), Credential: s.Credential, AgentID: s.Agent, FleetID: s.Fleet, TaskID: task,
				Calls: s.Calls, TokensIn: s.In, TokensOut: s.Out, Money: float64(s.Nano) / nano}
			out.Costs = append(out.Costs, x)
			out.Total.Calls, out.Total.TokensIn, out.Total.TokensOut = out.Total.Calls+x.Calls, out.Total.TokensIn+x.TokensIn, out.Total.TokensOut+x.TokensOut
			out.Total.Money += x.Money
		}
	})
	sorting.Stable(out.Costs, func(a, b api.Cost) int {
		return cmp.Or(cmp.Compare(b.Day, a.Day), cmp.Compare(b.Money, a.Money), cmp.Compare(b.TokensIn+b.TokensOut, a.TokensIn+a.TokensOut))
	})
	out.Costs = out.Costs[:min(len(out.Costs), api.MaxPage)]
	return out, nil
}

// checkBudgets adds a health warning for budgets that are nearly spent.
func (n *Credentials) checkBudgets(add route.AddCheck) {
	var names []string
	now := n.LedgerMillis()
	n.Control.View(func(c *ledger.Control) {
		for _, s := range c.Shares() {
			i := slices.IndexFunc(c.Budgets(), func(b *ledger.Budget) bool { return b.Name == s.Budget })
			if i < 0 || s.Meter == ledger.MeterOpen || s.Meter == ledger.MeterCalls || s.Window != s.Meter.Window(now) {
				continue
			}
			if limit := c.Budgets()[i].Limits[s.Meter]; limit > 0 && s.Drawn >= limit-limit/(100/(100-nearlySpent)) {
				names = append(names, s.Budget)
			}
		}
	})
	if slices.Sort(names); len(names) > 0 {
		add(2, "budgets", "warn", "run quorate budget list for usage, and quorate budget costs for a breakdown by agent", "these budgets are at least %d%% spent: %s", nearlySpent, strings.Join(slices.Compact(names), ", "))
	}
}
