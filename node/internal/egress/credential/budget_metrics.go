package credential

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/spec"
)

var (
	descLimit = prometheus.NewDesc("quorate_l2_budget_limit", "A limit of a budget. Only the control shard's leader reports it.", []string{"budget", "limit"}, nil)
	descUsed  = prometheus.NewDesc("quorate_l2_budget_used", "The amount of a budget's limit that is used; for a limit per agent or task, the highest.", []string{"budget", "limit"}, nil)
)

// budgetMetrics exports one series per limit of a budget, so [ledger.MaxBudgets] bounds their number.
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
	n.Control.View(func(c *ledger.Control) {
		for _, b := range c.Budgets() {
			var used [len(fields)]float64
			for _, a := range c.Accounts(b, now) {
				u := n.use(b, &a)
				if a.Meter == ledger.MeterOpen {
					u.Spent = u.Reserved
				}
				used[a.Meter] = max(used[a.Meter], u.Spent+u.Unaccounted)
			}
			for i, name := range fields {
				if name == "" || b.Limit(ledger.Meter(i)) == 0 {
					continue
				}
				limit := float64(b.Limit(ledger.Meter(i)))
				if ledger.Meter(i).Money() {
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
