package agents

import (
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// A node normally forgets a lease when its replica applies the end of the attempt, or when its own renewal is
// rejected. It can miss both: a hello message or a slow renewal may record a lease that has already ended, and the
// agent may then move to another node. That lease would count against the agent's concurrency limit on every node.

// overdueLoop drops the ended leases of agents that have no work session on this node.
func (n *Agents) overdueLoop() {
	n.Every(lease.OverdueMillis*time.Millisecond, func() {
		if n.FormatOf(spec.ControlShard) < ledger.Format3 { // older releases cannot list an agent's leases
			return
		}
		groups := map[leasesOfRequest][]lease.Report{}
		for _, r := range n.Holds.Overdue(n.Sessions.working(), n.NowMillis()) {
			q := leasesOfRequest{r.ID.Shard(), r.Agent}
			groups[q] = append(groups[q], r)
		}
		failed := map[uint32]bool{} // one timeout per shard is enough
		for q, list := range groups {
			failed[q.Shard] = failed[q.Shard] || !n.dropEnded(q, list)
		}
	})
}

// dropEnded drops the listed leases that the shard leader does not know. It reports whether the leader responded.
func (n *Agents) dropEnded(q leasesOfRequest, list []lease.Report) bool {
	ctx, cancel := n.WithPeerTimeout(n.Ctx, renewalsTimeout)
	defer cancel()
	valid, err := route.QueryLeader(ctx, n.Router, q.Shard, route.MethodLeasesOf, q, n.leasesOfHere)
	if err != nil {
		return false
	}
	epochs := make(map[ledger.TaskID]uint64, len(valid))
	for _, g := range valid {
		epochs[g.ID] = g.Epoch
	}
	var gone []lease.Revoked
	for _, r := range slices.DeleteFunc(list, func(r lease.Report) bool { return epochs[r.ID] == r.Epoch || n.runningAction(r.ID) }) {
		if n.Holds.Yield(r.ID, r.Agent, r.Epoch) {
			gone = append(gone, lease.Revoked{ID: r.ID, Agent: r.Agent, Epoch: r.Epoch, Reason: "stale_lease"})
		}
	}
	n.Sessions.tell(gone)
	return true
}

// runningAction reports whether a task may be a self-declared action in progress, whose lease the leader does not list.
func (n *Agents) runningAction(id ledger.TaskID) bool {
	m := n.TaskShard(id.Shard())
	if m == nil {
		return false
	}
	t, ok, err := m.Peek(id)
	return err != nil || ok && t.State == ledger.StateRunning && t.Txn != nil && t.Txn.Terms.Self
}
