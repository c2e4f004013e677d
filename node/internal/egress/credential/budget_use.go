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
}

func (n *Credentials) budgetStates() (list []budgetState) {
	now := n.LedgerMillis()
	n.Control.View(func(c *control.Control) {
		for _, b := range c.Budgets() {
			list = append(list, budgetState{b, c.ManagedBy(control.TableBudgets, b.Name) != "", c.Accounts(b, now)})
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
			if u := n.use(b.Budget, &a); u.TaskID != "" {
				tasks = append(tasks, u)
			} else {
				v.Use = append(v.Use, u)
			}
		}
		slices.SortStableFunc(tasks, func(a, b api.BudgetUse) int {
			return cmp.Or(cmp.Compare(b.Percent, a.Percent), cmp.Compare(b.Spent, a.Spent))
		})
		v.Use = append(v.Use, tasks[:min(len(tasks), maxListedTasks)]...)
		out.Budgets = append(out.Budgets, v)
	}
	return out, nil
}

// use describes an account. The share of an unreachable node counts as spent until that node accounts for it.
func (n *Credentials) use(b *control.Budget, a *control.Account) api.BudgetUse {
	var reserved, unaccounted uint64 = 0, a.Lost
	for _, h := range a.Holders {
		if a.Meter == control.MeterOpen || h.Node == n.ID.RaftID || n.InSandbox() || n.Peers.Up(h.Node) {
			reserved += h.Held
		} else {
			unaccounted += h.Held
		}
	}
	used, unit := a.Spent+unaccounted, 1.0
	if a.Meter == control.MeterOpen {
		used = reserved
	} else if a.Meter.Money() {
		unit = nano
	}
	const maxPercent = 1e9 // fits a 32-bit int
	u := api.BudgetUse{Limit: fields[a.Meter], Percent: int(min(float64(used)*100/float64(b.Limit(a.Meter)), maxPercent)),
		Spent: float64(a.Spent) / unit, Reserved: float64(reserved) / unit, Unaccounted: float64(unaccounted) / unit}
	if a.Meter.PerTask() {
		u.TaskID = a.Of
	} else {
		u.AgentID = a.Of
	}
	if a.Meter.Resets() {
		u.Until = time.UnixMilli(a.Meter.End(a.Window)).UTC()
	}
	return u
}

// checkBudgets adds health warnings for budgets that are nearly spent, or partly held by lost nodes.
func (n *Credentials) checkBudgets(add route.AddCheck) {
	var unaccounted []string
	spent := map[string][]string{} // by fleet
	now := n.LedgerMillis()
	for _, b := range n.budgetStates() {
		for _, a := range b.accounts {
			if !a.Meter.Money() && !a.Meter.Tokens() || a.Meter.PerTask() && a.Millis < now-taskWarnMillis {
				continue
			}
			u := n.use(b.Budget, &a)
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
	descUsed  = prometheus.NewDesc("quorate_l2_budget_used", "The amount of a budget's limit that is used; for a limit per agent or task, the highest. Only the control shard's leader reports it.", []string{"budget", "limit"}, nil)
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
	var list []prometheus.Metric
	now := n.LedgerMillis()
	n.Control.View(func(c *control.Control) {
		for _, b := range c.Budgets() {
			var used [len(fields)]float64
			for _, a := range c.Accounts(b, now) {
				u := n.use(b, &a)
				if a.Meter == control.MeterOpen {
					u.Spent = u.Reserved
				}
				used[a.Meter] = max(used[a.Meter], u.Spent+u.Unaccounted)
			}
			for i, name := range fields {
				if name == "" || b.Limit(control.Meter(i)) == 0 {
					continue
				}
				limit := float64(b.Limit(control.Meter(i)))
				if control.Meter(i).Money() {
					limit /= nano
				}
				list = append(list, prometheus.MustNewConstMetric(descLimit, prometheus.GaugeValue, limit, b.Name, name),
					prometheus.MustNewConstMetric(descUsed, prometheus.GaugeValue, used[i], b.Name, name))
			}
		}
	})
	for _, x := range list {
		ch <- x
	}
}
