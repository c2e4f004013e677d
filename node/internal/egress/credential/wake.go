package credential

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

const (
	wakeBatch      = 256
	recordedMillis = 1000 // by then, an account includes the calls that caused a rejection
)

func (n *Credentials) wakeTasks() {
	var searchedBudgets *[]*control.Budget
	var searchedShards map[uint32]uint64
	var ticks uint64
	n.Every(time.Second, func() {
		budgets := n.budgets.Load()
		if len(*budgets) == 0 && !n.hadBudgets.Load() {
			return
		}
		if led := n.LedHere(); budgets != searchedBudgets || !maps.Equal(led, searchedShards) {
			searchedBudgets, searchedShards, ticks = budgets, led, 0
		}
		ticks++
		for shard := range searchedShards {
			if m := n.TaskShard(shard); m != nil && ticks&(ticks-1) == 0 && n.FormatOf(shard) >= ledger.Format4 {
				for batch := range slices.Chunk(n.wakeCommands(m), wakeBatch) {
					n.Do(n.Ctx, shard, batch) // the next search repeats a failed one
				}
			}
		}
	})
}

func (n *Credentials) wakeCommands(m *route.TaskMachine) (list []ledger.Command) {
	var delayed []ledger.TaskID
	_, waiting := m.Backlog()
	for p, ok := waiting.Next(); ok; p, ok = waiting.Next() {
		b := p.Unpack()
		isDelayed := b.State == ledger.StateSubmitted && b.NotBeforeMillis > 0 && !b.Suspended
		if isDelayed && b.Epoch > 0 {
			delayed = append(delayed, b.ID)
		}
	}
	for _, id := range delayed {
		var t task.Task
		m.View(func(tasks *task.Tasks) { t, _, _ = tasks.Peek(id) }) // an unreadable task waits for the reset
		limit := t.SpentLimit
		if limit.Budget == "" {
			limit, _ = lease.QuotedLimit(t.Error)
		}
		if limit.Budget != "" && t.UpdatedMillis+recordedMillis <= n.LedgerMillis() && !n.spent(limit, &t) {
			list = append(list, &task.Wake{ID: id, Epoch: t.Epoch})
		}
	}
	return list
}

func (n *Credentials) spent(limit task.SpentLimit, t *task.Task) (spent bool) {
	now, customer := n.LedgerMillis(), ledger.DecodeProvenance(t.Spec.Provenance).Customer
	n.Control.View(func(c *control.Control) { spent = lease.IsSpent(c, limit, t.Agent, customer, now) })
	return spent
}
