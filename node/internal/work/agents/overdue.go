package agents

import (
	"context"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Only a shard's leader knows which leases exist. A node's own list is a cache, whose entries count against the
// agent's concurrency limit on every node. The node normally deletes an entry when its replica applies the end of the
// attempt, or when its own renewal is rejected. Where it can miss both, it asks the leader:
//
//   - after its replica has skipped entries, and periodically if it has no replica;
//   - after it has reported the lease to another node at which the agent wants work;
//   - when the lease should have expired. A hello message or a slow renewal may record one that has already ended.

func (n *Agents) overdueLoop() { n.Every(lease.OverdueMillis*time.Millisecond, n.dropOverdue) }

// dropOverdue drops the ended leases of agents that have no work session on this node.
func (n *Agents) dropOverdue() {
	if n.FormatOf(spec.ControlShard) < ledger.Format3 { // older releases cannot list an agent's leases
		return
	}
	groups := map[leasesOfRequest][]lease.Report{}
	hosted := func(shard uint32) bool { return n.TaskShard(shard) != nil }
	for _, r := range n.Holds.Overdue(n.Sessions.Working(), hosted, n.NowMillis()) {
		q := leasesOfRequest{r.ID.Shard(), r.Agent}
		groups[q] = append(groups[q], r)
	}
	failed := map[uint32]bool{} // one timeout per shard is enough
	for q, list := range groups {
		if !failed[q.Shard] && !n.dropEnded(q, list) {
			failed[q.Shard] = true
			n.Holds.Recheck(q.Shard)
		}
	}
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
	for _, r := range list {
		if epochs[r.ID] == r.Epoch {
			continue
		}
		state, running := n.stillRunning(ctx, r)
		if running {
			continue
		}
		if state != ledger.StateCompleted.String() {
			n.Holds.NoteRevoked(r.ID, r.Epoch)
		}
		if n.Holds.Yield(r.ID, r.Agent, r.Epoch) {
			gone = append(gone, lease.Revoked{ID: r.ID, Agent: r.Agent, Epoch: r.Epoch, Reason: revocationReason(state, "stale_lease")})
		}
	}
	n.announceRevoked(gone)
	return true
}

// stillRunning reports whether a lease that the leader does not list may be that of a self-declared action in progress.
// It also returns the state of the task, if that is known.
func (n *Agents) stillRunning(ctx context.Context, r lease.Report) (state string, running bool) {
	t, err := n.tasks.Task(ctx, r.ID.String(), 0) // the local replica may be missing or behind
	if err != nil {
		return "", problem.From(err).Retry != api.RetryNo
	}
	return t.State, t.State == ledger.StateRunning.String() && t.Epoch == r.Epoch
}
