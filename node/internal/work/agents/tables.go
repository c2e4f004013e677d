package agents

import "github.com/quorate/quorate/ledger/task"

// TasksChanged updates statistics and local leases from task events, and notifies agents of revocations.
func (n *Agents) TasksChanged(_ uint32, events []task.Event) {
	n.scores.Applied(events)
	n.Dispatcher.FollowHandoffs(events)
	if gone := n.Holds.Applied(events); len(gone) > 0 {
		n.announceRevoked(gone)
	}
}

// TasksReloaded checks this node's leases in the shard with its leader. The leader also replicates the skipped
// attempts' trust counts. Affinity owners are only hints.
func (n *Agents) TasksReloaded(shard uint32) {
	for _, w := range n.Holds.WitnessedOf(shard) {
		if e, known := n.CurrentEvent(w.ID); !known || e.State.Terminal() || e.Epoch >= w.Epoch {
			n.Holds.DropWitness(w.ID, w.Epoch)
		}
	}
	if n.Holds.Recheck(shard) {
		n.Background(n.dropOverdue)
	}
}

// StartTable enables leasing after this node becomes a shard's leader. Tasks from earlier terms wait
// until existing leases are recovered.
func (n *Agents) StartTable(shard uint32, term uint64) {
	defer n.Dispatcher.Takeovers.End(shard, term) // also if the replica is removed
	if d := n.LeaseTable(shard); d != nil {
		d.Survey()
		n.Background(d.Load)
	}
	n.boot.wait()
	if !n.fleets.AwaitRestore() {
		return
	}
	if d := n.LeaseTable(shard); d != nil {
		d.Begin(term)
	}
	n.awaitReturns()
	n.recoverLeases(shard, term)
}
