package budget

import (
	"context"
	"time"
)

// Check returns the error that [Keeper.Admit] would return now. It neither counts nor records the call.
func (k *Keeper) Check(ctx context.Context, r Request) error {
	if r.Exempt {
		return nil
	}
	if err := k.Cluster.Fresh(ctx); err != nil {
		return err
	}
	t := &Ticket{Request: r, deadline: time.Now().Add(MaxWait)}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.open()
	k.serial++
	t.id = k.serial
	for {
		err := k.reserve(ctx, t)
		k.release(t, nil)
		if err != errChanged {
			return err
		}
		k.loadBudgets() // the replica may be ahead of BudgetsChanged
	}
}
