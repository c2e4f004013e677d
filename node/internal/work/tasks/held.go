package tasks

import (
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/sorting"
)

// maxHeldListed is the maximum number of leased tasks to list from the lease table. If more tasks are leased,
// they are so common that a scan of all unfinished tasks fills a page quickly.
const maxHeldListed = 4096

// held returns the shard's leased tasks that may match q, sorted by ID and without stored payloads. It reads
// the lease table to avoid scanning a large queue. ok is false if q also selects other states or the lease table
// cannot list every leased task.
func (n *Tasks) held(m *route.TaskMachine, q *listRequest) (list []ledger.Task, ok bool, err error) {
	d, f := n.LeaseTable(q.Shard), &q.Filter
	if d == nil || len(f.States) == 0 || slices.ContainsFunc(f.States, func(s string) bool {
		return s != ledger.StateAssigned.String() && s != ledger.StateRunning.String()
	}) {
		return nil, false, nil
	}
	ids, ok := d.Held(maxHeldListed)
	if !ok {
		return nil, false, nil
	}
	var counts [ledger.NumStates]uint64
	m.View(func(t *ledger.Tasks) { counts = t.Counts() })
	logged := int(counts[ledger.StateAssigned] + counts[ledger.StateRunning]) // declared actions are not in any agent's lease list
	sorting.Func(ids, ledger.TaskID.Compare)
	for _, id := range ids {
		t, found, err := m.Peek(id)
		if err != nil {
			return nil, false, problem.Internal(err)
		}
		if !found {
			continue
		}
		if t.State == ledger.StateAssigned || t.State == ledger.StateRunning {
			logged--
		}
		is := func(want, have string) bool { return want == "" || want == have }
		if is(f.FleetID, t.Spec.Fleet) && (f.Action == "" || ledger.ActionCovers(f.Action, t.Spec.Action)) && is(f.Target, t.Spec.Target) && is(f.SessionID, t.Spec.Session) {
			list = append(list, t)
		}
	}
	return list, logged <= 0, nil
}

// heldPage returns the page of list that starts after q.After.
func (n *Tasks) heldPage(m *route.TaskMachine, list []ledger.Task, q *listRequest) (out listResponse, err error) {
	var after ledger.TaskID
	copy(after[:], q.After)
	for i := range list {
		if list[i].ID.Compare(after) <= 0 {
			continue
		}
		t, ok, err := n.renderMatch(m, list[i], q, ledger.AllPayloads)
		if err != nil || ok && out.add(t, list[i].ID, q.Filter.Limit) {
			return out, err
		}
	}
	return out, nil
}

// noTasksInStates reports whether the shard has no task in any of the query's states. It reads counters only.
func noTasksInStates(m *route.TaskMachine, lq *ledger.Query) bool {
	var counts [ledger.NumStates]uint64
	m.View(func(t *ledger.Tasks) { counts = t.Counts() })
	return len(lq.States) > 0 && !slices.ContainsFunc(lq.States, func(s ledger.State) bool { return counts[s] > 0 })
}
