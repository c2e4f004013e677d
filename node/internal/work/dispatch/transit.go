package dispatch

import (
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// A grant can take long to reach its agent: the network may hold it up, or its shard may lose its leader before the task
// has been read. The agent's node therefore checks again whether the task may still start.

// lapsedDelayMillis keeps a leader whose clock or control replica is behind from granting the task again at once.
const lapsedDelayMillis = 2_000

// lapsedInTransit reports whether a granted task's deadline has passed, or a pause now covers it.
func (d *Dispatcher) lapsedInTransit(g *lease.Grant, l *api.Lease) bool {
	if l.Deadline != nil && l.Deadline.UnixMilli() <= d.router.LedgerMillis() {
		return true
	}
	if l.TaskID == "" || g.Handed || !d.fleets.HasPauses() { // a handoff continues an attempt
		return false
	}
	task := task.Spec{Fleet: l.FleetID, Action: l.Action, Target: l.Target, Parent: g.Parent}
	if replica := d.router.TaskShard(g.ID.Shard()); replica != nil && d.fleets.HasTaskPauses() {
		if t, ok, _ := replica.Task(g.ID); ok { // a lease does not name the earlier ancestors
			task = t.Spec
		}
	}
	return d.fleets.PauseOf(task.Brief(g.ID)) != nil
}

// setTransit records how long grants took to arrive.
func setTransit(grants []lease.Grant, millis int64) {
	for i := range grants {
		grants[i].TransitMillis = max(millis, 0)
	}
}
