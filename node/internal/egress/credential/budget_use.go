package credential

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	nearlySpent    = 80       // `quorate doctor` warns once this percentage of a budget is spent
	maxListedTasks = 100      // per budget
	taskWarnMillis = 3600_000 // how long `quorate doctor` reports a task's budget, which never resets
)

// fields maps each meter to the API field name of its limit.
var fields = [control.LastMeter + 1]string{control.MeterCalls: "calls_per_minute", control.MeterTokens: "tokens_per_day", control.MeterNano: "money_per_day", control.MeterOpen: "calls_at_once",
	control.MeterMonthTokens: "tokens_per_month", control.MeterMonthNano: "money_per_month", control.MeterTaskTokens: "tokens_per_task", control.MeterTaskNano: "money_per_task"}

// budgetState is a budget with its current accounts.
type budgetState struct {
	*control.Budget
	fleetManaged bool
	accounts     []control.Account
	customers    control.CustomerView
	now          int64
}

func (n *Credentials) budgetStates() (list []budgetState) {
	now := n.LedgerMillis()
	n.Control.View(func(c *control.Control) {
		for _, b := range c.Budgets() {
			list = append(list, budgetState{b, c.ManagedBy(control.TableBudgets, b.Name) != "", c.Accounts(b, now), c.Customers(b), now})
		}
	})
	return list
}

func (n *Credentials) budgetsHere(ctx context.Context, _ none) (api.BudgetList, error) {
	out := api.BudgetList{Budgets: []api.Budget{}}
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return out, err
	}
	for _, b := range n.budgetStates() {
		v := budgetToAPI(b.Budget, b.fleetManaged)
		var tasks []api.BudgetUse
		for _, a := range b.accounts {
			if u := n.use(&a, b.Limit(a.Meter)); u.TaskID != "" {
				tasks = append(tasks, u)
			} else {
				v.Use = append(v.Use, u)
			}
		}
		slices.SortStableFunc(tasks, func(a, b api.BudgetUse) int {
			return cmp.Or(cmp.Compare(b.Percent, a.Percent), cmp.Compare(b.Spent, a.Spent))
		})
		v.Use = append(v.Use, tasks[:min(len(tasks), maxListedTasks)]...)
		v.Use = append(v.Use, n.fullestCustomers(&b)...)
		out.Budgets = append(out.Budgets, v)
	}
	return out, nil
}

// accountUsage divides an account's amounts.
type accountUsage struct {
	reserved, unaccounted uint64
	used                  uint64 // counts against the limit
}

// usageOf counts the share of an unreachable node as spent, until that node accounts for it.
func (n *Credentials) usageOf(a *control.Account) accountUsage {
	u := accountUsage{unaccounted: a.Lost}
	for _, h := range a.Holders {
		if a.Meter == control.MeterOpen || h.Node == n.ID.RaftID || n.InSandbox() || n.Peers.Up(h.Node) {
			u.reserved += h.Held
		} else {
			u.unaccounted += h.Held
		}
	}
	u.used = a.Spent + u.unaccounted
	if a.Meter == control.MeterOpen {
		u.used = u.reserved
	}
	return u
}

// inUnit converts a meter's amount to the unit of its API field.
func inUnit(m control.Meter, amount uint64) float64 {
	if m.Money() {
		return float64(amount) / nano
	}
	return float64(amount)
}

// percentOf returns the used part of a limit. A limit of zero is full.
func percentOf(used, limit uint64) float64 {
	if limit == 0 {
		return 100
	}
	return float64(used) * 100 / float64(limit)
}

// use describes an account with the given limit.
func (n *Credentials) use(a *control.Account, limit uint64) api.BudgetUse {
	const maxPercent = 1e9 // fits a 32-bit int
	amounts := n.usageOf(a)
	u := api.BudgetUse{Limit: fields[a.Meter], Percent: int(min(percentOf(amounts.used, limit), maxPercent)),
		Spent: inUnit(a.Meter, a.Spent), Reserved: inUnit(a.Meter, amounts.reserved), Unaccounted: inUnit(a.Meter, amounts.unaccounted)}
	switch customer, ofCustomer := a.Customer(); {
	case ofCustomer:
		u.Customer = customer
		u.NoCustomer = customer == ""
	case a.Meter.PerTask():
		u.TaskID = a.Of
	default:
		u.AgentID = a.Of
	}
	if a.Meter.Resets() {
		u.Until = time.UnixMilli(a.Meter.End(a.Window)).UTC()
	}
	return u
}

// checkBudgets adds health warnings for budgets that are nearly spent, or partly held by lost nodes.
func (n *Credentials) checkBudgets(add route.AddCheck) {
	budgets := n.budgetStates()
	unaccounted := n.checkCustomers(add, budgets)
	spent := map[string][]string{} // by fleet
	now := n.LedgerMillis()
	for _, b := range budgets {
		for _, a := range b.accounts {
			if !a.Meter.Money() && !a.Meter.Tokens() || a.Meter.PerTask() && a.Millis < now-taskWarnMillis {
				continue
			}
			u := n.use(&a, b.Limit(a.Meter))
			if u.Percent >= nearlySpent {
				spent[b.Fleet] = append(spent[b.Fleet], b.Name)
			}
			if u.Unaccounted > 0 {
				unaccounted = append(unaccounted, b.Name)
			}
		}
	}
	for _, fleet := range slices.Sorted(maps.Keys(spent)) {
		add.In(fleet)(route.LayerCommunication, "budgets", route.CheckWarn, "run quorate budget list for usage, and quorate budget costs --by agent for a breakdown",
			"these budgets are at least %d%% spent: %s", nearlySpent, strings.Join(slices.Compact(spent[fleet]), ", "))
	}
	if len(unaccounted) > 0 {
		add(route.LayerCommunication, "budget shares", route.CheckWarn, "start any stopped node, or raise the limit by the amount that quorate budget list shows as unaccounted",
			"a node is unreachable or lost its call journal, so its shares of these budgets count as spent: %s", strings.Join(slices.Compact(unaccounted), ", "))
	}
}

var (
	descLimit = prometheus.NewDesc("quorate_l2_budget_limit", "A limit of a budget, such as money_per_day. Only the control shard's leader reports it.", []string{"budget", "limit"}, nil)
	descUsed  = prometheus.NewDesc("quorate_l2_budget_used", "The amount of a budget's limit that is used; for a limit per agent, task or customer, the highest. Only the control shard's leader reports it.", []string{"budget", "limit"}, nil)
)

// budgetMetrics exports one series per limit of a budget, so [control.MaxBudgets] bounds their number.
type budgetMetrics struct{ n *Credentials }

// Describe implements prometheus.Collector.
func (budgetMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- descLimit
	ch <- descUsed
}

// Collect implements prometheus.Collector.
func (m budgetMetrics) Collect(ch chan<- prometheus.Metric) {
	n := m.n
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID {
		return
	}
	for _, b := range n.budgetStates() {
		var used [len(fields)]uint64
		note := func(a *control.Account, _ uint64) { used[a.Meter] = max(used[a.Meter], n.usageOf(a).used) }
		for i := range b.accounts {
			note(&b.accounts[i], 0)
		}
		b.customers.EachCurrent(b.now, note)
		for m := control.MeterCalls; m <= control.LastMeter; m++ {
			if b.Limit(m) > 0 {
				ch <- prometheus.MustNewConstMetric(descLimit, prometheus.GaugeValue, inUnit(m, b.Limit(m)), b.Name, fields[m])
				ch <- prometheus.MustNewConstMetric(descUsed, prometheus.GaugeValue, inUnit(m, used[m]), b.Name, fields[m])
			}
		}
	}
}
