package credential

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Budget limits.
const (
	maxLimit = 1 << 50
	maxMoney = 1e6 // highest spending limit that a budget may set
	nano     = 1e9
)

// Budgets returns the current budgets. The result is shared and must not be modified.
func (n *Credentials) Budgets() []*control.Budget { return *n.budgets.Load() }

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
	if in.EachCustomer {
		if err := n.RequireFormat(ctx, ledger.Format9, "a budget for each customer"); err != nil {
			return api.Budget{}, err
		}
	}
	b := budgetFromAPI(&in)
	var put ledger.Command = &control.BudgetPut{Budget: b}
	if b.Extension != (control.BudgetExtension{}) {
		if err := n.RequireFormat(ctx, ledger.Format3, "budgets per month and per task"); err != nil {
			return api.Budget{}, err
		}
		put = &control.BudgetPutExtended{Budget: b}
	}
	manager := ""
	if in.FleetManaged {
		manager = in.FleetID
	}
	if err := n.changeBudget(ctx, in.Name, manager, put, problem.NameTaken("budget", in.Name)); err != nil {
		return api.Budget{}, err
	}
	b.Millis = n.LedgerMillis()
	out := budgetToAPI(&b, in.FleetManaged)
	out.Warning = n.budgetWarning(&b)
	out.Warning = cmp.Or(n.taskWarning(ctx, &out), out.Warning)
	list := []api.Budget{out}
	_ = n.warnUnpriced(ctx, list) // the budget is stored; doctor reports unreadable costs
	return list[0], nil
}

// taskWarning returns why a budget for one task matches no calls, or "". It does not reveal another fleet's tasks.
func (n *Credentials) taskWarning(ctx context.Context, b *api.Budget) string {
	if b.TaskID == "" {
		return ""
	}
	fleet, err := n.fleetOfTask(ctx, b.TaskID)
	switch {
	case err != nil && problem.From(err).Retry != api.RetryNo:
		return "" // the task may exist
	case err == nil && fleet != "" && cmp.Or(b.FleetID, fleet) == fleet && api.CallerOf(ctx).Sees(fleet):
		return ""
	case b.FleetID != "":
		return fmt.Sprintf("fleet %s has no task %s, so budget %s may limit nothing", b.FleetID, b.TaskID, b.Name)
	}
	return fmt.Sprintf("there is no task %s, so budget %s may limit nothing", b.TaskID, b.Name)
}

// changeBudget commits a put or a removal. manager is the fleet that manages the budget, if any. The
// error is hidden if the name belongs to a budget that the caller may not see.
func (n *Credentials) changeBudget(ctx context.Context, name, manager string, c ledger.Command, hidden *api.Error) error {
	if manager != "" {
		err := n.CheckControl(ctx, func() (err error) {
			n.Control.View(func(c *control.Control) {
				for _, b := range c.Budgets() {
					if b.Name == name && !visible(new(api.CallerOf(ctx)), b.Fleet) {
						err = hidden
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
		n.OutlastStaleReplicas(ctx)
	}
	return err
}

func badMoney(x float64) bool { return !(x == 0 || x >= 1e-6 && x <= maxMoney) }

func errLimitOutOfRange() error {
	return problem.InvalidBudget.Errorf("a limit is out of range: counts must be 0 to %d, and money 0 or 0.000001 to %.0f", uint64(maxLimit), maxMoney)
}

func checkBudget(in *api.Budget) error {
	task, err := ledger.ParseTaskID(in.TaskID)
	switch {
	case in.Name == "" || len(in.Name) > maxNameBytes || strings.Trim(in.Name, nameChars) != "" || strings.Trim(in.Name, ".") == "":
		return problem.InvalidBudget.Errorf("name %.80q must be 1 to %d letters, digits, dots, hyphens or underscores", in.Name, maxNameBytes)
	case max(in.Calls, in.Tokens, in.Open, in.MonthTokens, in.TaskTokens) == 0 && in.Money == 0 && in.MonthMoney == 0 && in.TaskMoney == 0:
		return problem.InvalidBudget.Errorf("a budget needs a limit: one of %s", strings.Join(fields[1:], ", "))
	case in.TaskID != "" && (err != nil || task.IsZero()):
		return problem.InvalidBudget.Errorf("task_id %.80q is not a task ID; see quorate task list", in.TaskID)
	case max(in.Calls, in.Tokens, in.Open, in.MonthTokens, in.TaskTokens) > maxLimit || badMoney(in.Money) || badMoney(in.MonthMoney) || badMoney(in.TaskMoney):
		return errLimitOutOfRange()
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
	return checkEachCustomer(in)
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
	return n.changeBudget(ctx, name, api.CallerOf(ctx).Fleet, &control.BudgetRemove{Name: name, By: by}, problem.NoBudget(name))
}

// BudgetList returns the budgets that the caller may see, sorted by name, with their current usage.
func (n *Credentials) BudgetList(ctx context.Context) (api.BudgetList, error) {
	list, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodBudgets, none{}, n.budgetsHere)
	if err == nil {
		err = n.warnUnpriced(ctx, list.Budgets)
	}
	c := api.CallerOf(ctx)
	if !c.Confined() {
		return list, err
	}
	list.Budgets = slices.DeleteFunc(list.Budgets, func(b api.Budget) bool {
		x, known := n.Known(b.Credential)
		return !visible(&c, b.FleetID) || b.FleetID == "" && known && !visible(&c, x.Fleet)
	})
	for i := range list.Budgets {
		if b := &list.Budgets[i]; b.FleetID == "" { // a cluster-wide budget lists the agents and tasks of every fleet
			b.Use = slices.DeleteFunc(b.Use, func(u api.BudgetUse) bool {
				home := n.fleets.LocalHome(u.AgentID)
				return u.TaskID != "" || u.AgentID != "" && (home.Fleet == "" || !home.VisibleTo(&c))
			})
		}
	}
	return list, err
}

// budgetFromAPI converts a budget that checkBudget has accepted.
func budgetFromAPI(in *api.Budget) control.Budget {
	b := control.Budget{Name: in.Name, Credential: in.Credential, Fleet: in.FleetID, Agent: in.Agent, Each: in.Each, By: in.By}
	b.Extension.Task, _ = ledger.ParseTaskID(in.TaskID) // zero if there is none
	b.Extension.EachCustomer = in.EachCustomer
	money := func(x float64) uint64 { return uint64(math.Round(x * nano)) }
	for m, limit := range map[control.Meter]uint64{control.MeterCalls: in.Calls, control.MeterOpen: in.Open, control.MeterTokens: in.Tokens, control.MeterNano: money(in.Money),
		control.MeterMonthTokens: in.MonthTokens, control.MeterMonthNano: money(in.MonthMoney), control.MeterTaskTokens: in.TaskTokens, control.MeterTaskNano: money(in.TaskMoney)} {
		b.SetLimit(m, limit)
	}
	return b
}

func budgetToAPI(b *control.Budget, fleetManaged bool) api.Budget {
	at := time.UnixMilli(b.Millis).UTC()
	v := api.Budget{Name: b.Name, Credential: b.Credential, FleetID: b.Fleet, Agent: b.Agent, Each: b.Each, Calls: b.Limits[control.MeterCalls], Tokens: b.Limits[control.MeterTokens],
		Money: float64(b.Limits[control.MeterNano]) / nano, Open: b.Limits[control.MeterOpen], By: b.By, PutAt: &at, FleetManaged: fleetManaged, EachCustomer: b.Extension.EachCustomer,
		MonthTokens: b.Limit(control.MeterMonthTokens), MonthMoney: float64(b.Limit(control.MeterMonthNano)) / nano,
		TaskTokens: b.Limit(control.MeterTaskTokens), TaskMoney: float64(b.Limit(control.MeterTaskNano)) / nano}
	if !b.Extension.Task.IsZero() {
		v.TaskID = b.Extension.Task.String()
	}
	return v
}
