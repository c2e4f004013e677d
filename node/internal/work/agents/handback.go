package agents

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/clock"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// These rules keep leases consistent across lost messages, node failures and failovers:
//
//   - The agent's node records a lease before the agent receives it. [lease.Holdings.Admit] rejects
//     a lease that was missing from a report to a new leader, because the task may have been
//     reassigned.
//   - After confirmMillis, the leader asks the node whether an open lease arrived
//     ([Agents.askHeld]). Only a negative response ends the lease early, and the node then rejects
//     that lease. If the node is unreachable, the lease lasts until it expires.
//   - A node knows only what its current process has delivered. If it has restarted since the grant, the lease
//     lasts its whole period. An ordinary lease then uses no attempt unless its holder renews it; see
//     [lease.Table.NodeRestarted].
//   - Returning a lease is retried against the current shard leader ([dispatch.Dispatcher.ReturnGrants]). It does
//     not count as an attempt.

// grantsConfirmed handles lease confirmations, which only older releases send. Most tasks finish
// before a confirmation is needed.
func (n *Agents) grantsConfirmed(body []byte) {
	list, err := lease.ReadGrants(body)
	if err != nil {
		return
	}
	for _, g := range list {
		if d := n.LeaseTable(g.ID.Shard()); d != nil {
			d.Confirm(g.ID, g.Epoch)
		}
	}
}

// askHeld asks the agents' nodes whether unconfirmed leases arrived.
func (n *Agents) askHeld(list []lease.Unconfirmed) {
	byNode := map[uint64][]lease.Unconfirmed{}
	for _, u := range list {
		byNode[u.Node] = append(byNode[u.Node], u)
	}
	for node, leases := range byNode {
		n.Background(func() { n.askNode(node, leases) })
	}
}

// denialTimeout is how long a leader on a LAN accepts a denial after its question.
const denialTimeout = 500 * time.Millisecond

// askNode confirms the leases that a node may have delivered, and takes back those that it denies.
func (n *Agents) askNode(node uint64, leases []lease.Unconfirmed) {
	deadline := n.NowMillis() + n.PeerTimeout(denialTimeout).Milliseconds()
	asked := make([]heldReport, len(leases))
	for i, u := range leases {
		asked[i] = heldReport{ID: u.ID, Epoch: u.Epoch, Early: u.Early, MaxAgeMillis: deadline - u.GrantedMillis}
	}
	var holds []bool
	var err error
	if node == n.ID.RaftID {
		holds, err = n.holdingHere(n.Ctx, asked)
	} else {
		holds, err = route.CallPeer[[]heldReport, []bool](n.Ctx, n.Router, node, route.MethodHolding, asked)
	}
	if err != nil || len(holds) != len(asked) {
		for _, u := range leases {
			if d := n.LeaseTable(u.ID.Shard()); d != nil {
				d.NodeUnreachable(u.ID, u.Epoch)
			}
		}
		return // the timer retries the query
	}
	// Nodes of earlier releases ignore MaxAgeMillis. Their uptime is read now, so that it covers the process that responded.
	uptime := n.Peers.Uptime(node)
	now := n.NowMillis()
	for i, u := range leases {
		d := n.LeaseTable(u.ID.Shard())
		restarted := node != n.ID.RaftID && uptime.Milliseconds() <= now-u.GrantedMillis
		switch {
		case d != nil && restarted:
			d.NodeRestarted(u.ID, u.Epoch)
		case d != nil && holds[i]:
			d.Confirm(u.ID, u.Epoch)
		case now > deadline: // the timer retries the query
		case d != nil && !u.Early && !d.Confirmed(u.ID, u.Epoch): // its holder may have renewed it meanwhile
			n.Dispatcher.ReturnGrants([]lease.Grant{{ID: u.ID, Epoch: u.Epoch}})
		}
	}
}

// holdingHere reports which of the listed leases this node may have delivered. If a lease is missing and its
// entry is not marked Early, this node also rejects the lease should it arrive later.
func (n *Agents) holdingHere(ctx context.Context, list []heldReport) ([]bool, error) {
	out := make([]bool, len(list))
	now := n.NowMillis()
	for i, x := range list {
		if x.Early {
			out[i] = n.Holds.HasLease(x.ID, x.Epoch)
			continue
		}
		out[i] = n.Holds.ConfirmOrDeny(x.ID, x.Epoch, now)
		if !out[i] {
			var err error
			if out[i], err = n.predatesProcess(ctx, x); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// predatesProcess reports whether a current lease may have been granted before this process started. Leaders of
// earlier releases send no age, so it then compares the clocks of two nodes.
func (n *Agents) predatesProcess(ctx context.Context, x heldReport) (bool, error) {
	if x.MaxAgeMillis > 0 {
		return n.Holds.Uptime().Milliseconds() <= x.MaxAgeMillis, nil
	}
	t, err := n.tasks.Task(ctx, x.ID.String(), 0)
	if err != nil && problem.From(err).Retry != api.RetryNo {
		return false, err
	}
	if err != nil || t.Epoch != x.Epoch || t.AssignedAt == nil {
		return false, nil
	}
	started := n.LedgerMillis() - n.Holds.Uptime().Milliseconds()
	return t.AssignedAt.UnixMilli() < started+clock.Tolerance, nil
}
