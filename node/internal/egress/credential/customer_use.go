package credential

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// A budget can have hundreds of thousands of customers, so this file reads a snapshot, without the control shard's lock.

const maxListedCustomers = 100 // accounts per budget

// fullestCustomers describes a budget's fullest accounts of customers, fullest first.
func (n *Credentials) fullestCustomers(b *budgetState) (list []api.BudgetUse) {
	type entry struct {
		account *control.Account
		limit   uint64
		percent float64
	}
	fullerFirst := func(a, b entry) int {
		if order := cmp.Compare(b.percent, a.percent); order != 0 {
			return order
		}
		return cmp.Or(strings.Compare(a.account.Of, b.account.Of), cmp.Compare(a.account.Meter, b.account.Meter))
	}
	var top []entry
	b.customers.EachCurrent(b.now, func(a *control.Account, limit uint64) {
		e := entry{a, limit, percentOf(n.usageOf(a).used, limit)}
		if len(top) == maxListedCustomers && fullerFirst(e, top[len(top)-1]) > 0 {
			return
		}
		i, _ := slices.BinarySearchFunc(top, e, fullerFirst)
		top = slices.Insert(top, i, e)
		top = top[:min(len(top), maxListedCustomers)]
	})
	for _, e := range top {
		list = append(list, n.use(e.account, e.limit))
	}
	return list
}

// checkCustomers adds one warning per fleet that counts the spent accounts of customers. It returns the
// budgets that have unaccounted shares.
func (n *Credentials) checkCustomers(add route.AddCheck, budgets []budgetState) (unaccounted []string) {
	counts := map[string][]string{} // by fleet
	for _, b := range budgets {
		spent, hasUnaccounted := 0, false
		b.customers.EachCurrent(b.now, func(a *control.Account, limit uint64) {
			if a.Meter.Money() || a.Meter.Tokens() {
				u := n.usageOf(a)
				hasUnaccounted = hasUnaccounted || u.unaccounted > 0
				if u.used >= limit {
					spent++
				}
			}
		})
		if spent > 0 {
			counts[b.Fleet] = append(counts[b.Fleet], fmt.Sprintf("%d in budget %s", spent, b.Name))
		}
		if hasUnaccounted {
			unaccounted = append(unaccounted, b.Name)
		}
	}
	for _, fleet := range slices.Sorted(maps.Keys(counts)) {
		add.In(fleet)(route.LayerCommunication, "budgets of customers", route.CheckWarn,
			"run quorate budget list --json for the fullest, and raise a limit, as with quorate budget override NAME CUSTOMER --money-per-month AMOUNT",
			"spent accounts of customers: %s", strings.Join(counts[fleet], ", "))
	}
	return unaccounted
}
