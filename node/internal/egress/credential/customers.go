package credential

import (
	"context"
	"math"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// customerRequest identifies a customer in a budget.
type customerRequest struct {
	Name string `path:"name"`
	ID   string `path:"id"`
}

// overrideRequest sets a customer's override.
type overrideRequest struct {
	Name string `path:"name"`
	ID   string `path:"id"`
	Body api.BudgetOverride
}

// sharedOverrideRequest sets the override of the calls without a customer.
type sharedOverrideRequest struct {
	Name string `path:"name"`
	Body api.BudgetOverride
}

func checkCustomerID(id string) error {
	if e := spec.CheckCustomer("the customer's ID", id); e != nil {
		return problem.BadParameter.Errorf("%s", e.Detail).WithHint("use an ID of 1 to %d bytes", api.MaxCustomerBytes)
	}
	return nil
}

func (n *Credentials) getCustomer(ctx context.Context, r customerRequest) (api.CustomerBudget, error) {
	if e := checkCustomerID(r.ID); e != nil {
		return api.CustomerBudget{}, e
	}
	return n.customerBudget(ctx, r.Name, r.ID)
}

func (n *Credentials) getShared(ctx context.Context, name string) (api.CustomerBudget, error) {
	return n.customerBudget(ctx, name, "")
}

func (n *Credentials) putOverride(ctx context.Context, r overrideRequest) (api.CustomerBudget, error) {
	if e := checkCustomerID(r.ID); e != nil {
		return api.CustomerBudget{}, e
	}
	return n.setOverride(ctx, r.Name, r.ID, &r.Body)
}

func (n *Credentials) putSharedOverride(ctx context.Context, r sharedOverrideRequest) (api.CustomerBudget, error) {
	return n.setOverride(ctx, r.Name, "", &r.Body)
}

func (n *Credentials) removeOverride(ctx context.Context, r customerRequest) error {
	if e := checkCustomerID(r.ID); e != nil {
		return e
	}
	return n.changeOverride(ctx, r.Name, r.ID, nil)
}

func (n *Credentials) removeSharedOverride(ctx context.Context, name string) error {
	return n.changeOverride(ctx, name, "", nil)
}

func (n *Credentials) setOverride(ctx context.Context, name, customer string, in *api.BudgetOverride) (api.CustomerBudget, error) {
	limits, err := overrideFromAPI(in)
	if err == nil {
		err = n.changeOverride(ctx, name, customer, limits)
	}
	if err != nil {
		return api.CustomerBudget{}, err
	}
	return n.customerBudget(ctx, name, customer)
}

// changeOverride sets a customer's override, or removes it if there are no limits.
func (n *Credentials) changeOverride(ctx context.Context, name, customer string, limits []control.MeterLimit) error {
	caller := api.CallerOf(ctx)
	if e := spec.CheckBy(caller.Name); e != nil {
		return e
	}
	b, err := n.visibleBudget(ctx, name)
	if err != nil {
		return err
	}
	if limits != nil && !b.Extension.EachCustomer {
		return errNotEachCustomer(name)
	}
	command := &control.BudgetOverride{Budget: name, Customer: customer, Limits: limits, By: caller.Name}
	return n.changeBudget(ctx, name, caller.Fleet, command, problem.NoBudget(name))
}

// visibleBudget returns a budget of a cluster that has customers. Another fleet's budget appears not to exist.
func (n *Credentials) visibleBudget(ctx context.Context, name string) (b *control.Budget, _ error) {
	if err := n.RequireFormat(ctx, ledger.Format9, "a customer"); err != nil {
		return nil, err
	}
	if err := n.AwaitControl(ctx); err != nil {
		return nil, err
	}
	n.Control.View(func(c *control.Control) { b = c.Budget(name) })
	if b == nil || !visible(new(api.CallerOf(ctx)), b.Fleet) {
		return nil, problem.NoBudget(name)
	}
	return b, nil
}

func errNotEachCustomer(name string) error {
	return problem.InvalidBudget.Errorf("budget %s does not apply to each customer", name).
		WithHint("store it with quorate budget set --each-customer, or name another budget")
}

// customerBudget describes a customer's limits. The empty name stands for the calls without a customer.
func (n *Credentials) customerBudget(ctx context.Context, name, customer string) (api.CustomerBudget, error) {
	b, err := n.visibleBudget(ctx, name)
	if err != nil {
		return api.CustomerBudget{}, err
	}
	if !b.Extension.EachCustomer {
		return api.CustomerBudget{}, errNotEachCustomer(name)
	}
	var override *control.Override
	var accounts []control.Account
	now := n.LedgerMillis()
	n.Control.View(func(c *control.Control) {
		if current := c.Budget(name); current == nil || current.Fleet != b.Fleet { // the name has just passed to another fleet
			err = problem.NoBudget(name)
		}
		override = c.Override(name, customer)
		for m := control.MeterCalls; m <= control.LastMeter; m++ {
			accounts = append(accounts, c.Account(control.CustomerAccount(name, m, customer), m.Window(now), now))
		}
	})
	if err != nil {
		return api.CustomerBudget{}, err
	}
	out := api.CustomerBudget{Budget: name, FleetID: b.Fleet, Customer: customer}
	for _, a := range accounts {
		limit, limited := b.CustomerLimit(override, a.Meter)
		if !limited {
			continue
		}
		u, used := n.use(&a, limit), n.usageOf(&a).used
		l := api.CustomerLimit{Limit: u.Limit, Amount: inUnit(a.Meter, limit), Spent: u.Spent, Unaccounted: u.Unaccounted,
			Remaining: inUnit(a.Meter, limit-min(used, limit)), Until: u.Until}
		_, l.Overridden = override.Limit(a.Meter)
		if a.Meter == control.MeterOpen {
			l.Spent = u.Reserved
		}
		out.Exhausted = out.Exhausted || isExhausted(a.Meter, used, limit)
		out.Limits = append(out.Limits, l)
	}
	return out, nil
}

// isExhausted reports whether a limit refuses calls. Occupied concurrency slots only delay them.
func isExhausted(m control.Meter, used, limit uint64) bool {
	return limit == 0 || m != control.MeterOpen && used >= limit
}

// overrideFromAPI validates an override, and returns its limits sorted by meter.
func overrideFromAPI(in *api.BudgetOverride) (limits []control.MeterLimit, _ error) {
	counts := map[control.Meter]*uint64{control.MeterCalls: in.Calls, control.MeterOpen: in.Open, control.MeterTokens: in.Tokens, control.MeterMonthTokens: in.MonthTokens}
	money := map[control.Meter]*float64{control.MeterNano: in.Money, control.MeterMonthNano: in.MonthMoney}
	for m := control.MeterCalls; m <= control.LastMeter; m++ {
		switch {
		case counts[m] != nil && *counts[m] > maxLimit, money[m] != nil && badMoney(*money[m]):
			return nil, errLimitOutOfRange()
		case counts[m] != nil:
			limits = append(limits, control.MeterLimit{Meter: m, Amount: *counts[m]})
		case money[m] != nil:
			limits = append(limits, control.MeterLimit{Meter: m, Amount: uint64(math.Round(*money[m] * nano))})
		}
	}
	if limits == nil {
		return nil, problem.InvalidBudget.Errorf("an override needs an amount").
			WithHint("give a limit such as money_per_month, or remove the override so that the customer follows the budget")
	}
	return limits, nil
}

// checkEachCustomer rejects the settings that a budget for each customer cannot have.
func checkEachCustomer(in *api.Budget) error {
	hasTaskScope := in.TaskID != "" || in.TaskTokens > 0 || in.TaskMoney > 0
	switch {
	case in.EachCustomer && in.FleetID == "":
		return problem.InvalidBudget.Errorf("each_customer requires fleet_id, because customers are scoped to a fleet").
			WithHint("add --fleet; tasks that name no fleet are in fleet %s", api.DefaultFleet)
	case in.EachCustomer && (in.Each || hasTaskScope):
		return problem.InvalidBudget.Errorf("each_customer excludes each_agent, task_id and the limits per task").WithHint("put those in a second budget")
	}
	return nil
}
