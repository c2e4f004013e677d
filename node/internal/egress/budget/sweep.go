package budget

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/sorting"
)

// Retention of accounts. A finished task keeps its account for a while, because it can be retried and
// its descendants can outlive it.
const (
	SweepEvery        = 10 * time.Second
	taskAccountMillis = 7 * 24 * 3600_000
	crowdedAccounts   = ledger.MaxAccounts / 2 // beyond this many per budget, the oldest go after crowdedMillis
	crowdedMillis     = 60_000
	sweepTasks        = 1 << 13 // tasks examined per sweep
)

// Sweeper deletes the accounts of past windows and of finished tasks. It runs on the control shard's leader.
type Sweeper struct {
	Cluster Cluster
	// Finished reports whether a task has finished or no longer exists. It returns false if that is unknown.
	Finished func(ctx context.Context, task string) bool

	running map[string]bool // tasks that were unfinished; skipped until all others have been examined
}

// Sweep deletes one batch of accounts.
func (s *Sweeper) Sweep(ctx context.Context) {
	now := s.Cluster.Now()
	command := &ledger.AccountsDelete{IdleSince: now - crowdedMillis}
	var budgets [][]*ledger.Account
	s.Cluster.View(func(c *ledger.Control) {
		for _, b := range c.Budgets() {
			budgets = append(budgets, c.StoredAccounts(b.Name))
		}
	})
	if s.running == nil {
		s.running = map[string]bool{}
	}
	examined := 0
	for _, accounts := range budgets {
		sorting.Func(accounts, func(a, b *ledger.Account) int { return cmp.Compare(a.Millis, b.Millis) })
		excess := len(accounts) - crowdedAccounts
		for _, a := range accounts {
			if a.Millis > command.IdleSince || len(command.Accounts) == ledger.MaxShareUpdates {
				break
			}
			obsolete := a.Window < a.Meter.Window(now) || a.Meter == ledger.MeterOpen // every slot has expired
			if a.Meter.PerTask() && (excess > 0 || a.Millis < now-taskAccountMillis) && !s.running[a.Of] && examined < sweepTasks {
				if examined, obsolete = examined+1, s.Finished(ctx, a.Of); !obsolete {
					s.running[a.Of] = true
				}
			}
			if obsolete {
				command.Accounts, excess = append(command.Accounts, a.AccountID), excess-1
			}
		}
	}
	if examined < sweepTasks {
		s.running = nil
	}
	if len(command.Accounts) > 0 {
		_, _ = s.Cluster.Propose(ctx, []ledger.Command{command}) // the next sweep tries again
	}
}
