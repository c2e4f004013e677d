package tasks

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// listByKey returns the task that has the filter's idempotency key, if it also matches the other conditions.
// It reads one row of one shard.
func (n *Tasks) listByKey(ctx context.Context, f api.TaskFilter, hidden []string) (api.TaskPage, error) {
	page := api.TaskPage{Tasks: []api.Task{}}
	if f.Last != 0 || f.Cursor != "" || f.RollbackFailed {
		return page, problem.BadParameter.Errorf("idempotency_key cannot be combined with last, cursor or rollback_failed")
	}
	if err := n.RequireFormat(ctx, ledger.Format3, "finding a task by its idempotency key"); err != nil { // an older leader would ignore the key
		return page, err
	}
	f.FleetID = cmp.Or(f.FleetID, api.DefaultFleet)
	shard := n.KeyShard(f.FleetID, f.IdempotencyKey)
	a, err := route.Read(ctx, n.Router, shard, route.MethodTasks, listRequest{Shard: shard, Filter: f, Hidden: hidden}, n.tasksHere)
	page.Tasks = append(page.Tasks, a.Tasks...)
	return page, err
}

func (n *Tasks) keyedHere(m *route.TaskMachine, q *listRequest) (out listResponse, err error) {
	f := &q.Filter
	var task ledger.Task
	var ok bool
	m.View(func(t *ledger.Tasks) { task, ok, err = t.PeekKey(f.FleetID, f.IdempotencyKey) })
	if err != nil {
		return out, problem.Internal(err)
	}
	is := func(want, have string) bool { return want == "" || want == have }
	if s := &task.Spec; !ok || f.Action != "" && !ledger.ActionCovers(f.Action, s.Action) || !is(f.Target, s.Target) || !is(f.SessionID, s.Session) {
		return out, nil
	}
	t, ok, err := n.renderMatch(m, task, q, ledger.AllPayloads)
	if ok {
		out.Tasks = []api.Task{t}
	}
	return out, err
}
