package budget

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
)

// Retention of accounts. A finished task keeps its account for a while, because it can be retried and
// its descendants can outlive it.
const (
	SweepEvery        = 10 * time.Second
	taskAccountMillis = 7 * 24 * 3600_000
	crowdedAccounts   = control.MaxAccounts / 2 // beyond this many per budget, the oldest go after crowdedMillis
	crowdedMillis     = 60_000
	sweepTasks        = 1 << 13 // tasks examined per sweep
)

// Sweep deletes one batch of the accounts of past windows and of finished tasks. Call it from one goroutine on the
// control shard's leader. finished must return true only if a task is known to have finished or not to exist.
func (k *Keeper) Sweep(ctx context.Context, finished func(ctx context.Context, task string) bool) {
	now := k.Cluster.Now()
	command := &control.AccountsDelete{IdleSince: now - crowdedMillis}
	var budgets [][]*control.Account
	var customers []control.CustomerView
	k.Cluster.View(func(c *control.Control) {
		for _, b := range c.Budgets() {
			budgets = append(budgets, c.StoredAccounts(b.Name))
			customers = append(customers, c.Customers(b))
		}
	})
	examined := 0
	for _, accounts := range budgets {
		slices.SortFunc(accounts, func(a, b *control.Account) int { return cmp.Compare(a.Millis, b.Millis) })
		excess := len(accounts) - crowdedAccounts
		for _, a := range accounts {
			if a.Millis > command.IdleSince || len(command.Accounts) == control.MaxShareUpdates {
				break
			}
			obsolete := a.Window < a.Meter.Window(now) || a.Meter == control.MeterOpen // every slot has expired
			if a.Meter.PerTask() && (excess > 0 || a.Millis < now-taskAccountMillis) && !k.running[a.Of] && examined < sweepTasks {
				examined++
				obsolete = finished(ctx, a.Of)
				if !obsolete {
					k.running[a.Of] = true
				}
			}
			if obsolete {
				command.Accounts, excess = append(command.Accounts, a.AccountID), excess-1
			}
		}
	}
	if examined < sweepTasks {
		clear(k.running)
	}
	for _, view := range customers {
		obsoleteCustomerAccounts(command, view, now)
	}
	if len(command.Accounts) > 0 {
		_, _ = k.Cluster.Propose(ctx, []ledger.Command{command}) // the next sweep tries again
	}
}
