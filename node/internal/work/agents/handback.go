package agents

import (
	"context"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// These rules keep leases consistent across lost messages, node failures and failovers:
//
//   - The agent's node records a lease before the agent receives it. [lease.Holdings.Admit] rejects
//     a lease that was missing from a report to a new leader, because the task may have been
//     reassigned.
//   - After confirmMillis, the leader asks the node whether an open lease arrived
//     ([Agents.askHeld]). Only a negative response ends the lease early, and the node then rejects
//     that lease. If the node is unreachable, the lease lasts until it expires.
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
	byNode := map[uint64][]heldReport{}
	for _, u := range list {
		byNode[u.Node] = append(byNode[u.Node], heldReport{ID: u.ID, Epoch: u.Epoch, Early: u.Early})
	}
	for id, asked := range byNode {
		n.Background(func() {
			var holds []bool
			var err error
			if id == n.ID.RaftID {
				holds, err = n.holdingHere(n.Ctx, asked)
			} else {
				holds, err = route.CallPeer[[]heldReport, []bool](n.Ctx, n.Router, id, route.MethodHolding, asked)
			}
			if err != nil || len(holds) != len(asked) {
				return // the timer retries the query
			}
			for i, x := range asked {
				if d := n.LeaseTable(x.ID.Shard()); d != nil && holds[i] {
					d.Confirm(x.ID, x.Epoch)
				} else if !x.Early {
					n.Dispatcher.ReturnGrants([]lease.Grant{{ID: x.ID, Epoch: x.Epoch}})
				}
			}
		})
	}
}

// holdingHere reports which of the listed leases are held through this node. If a lease is missing and its
// entry is not marked Early, this node also rejects the lease should it arrive later.
func (n *Agents) holdingHere(_ context.Context, list []heldReport) ([]bool, error) {
	out := make([]bool, len(list))
	now := n.NowMillis()
	for i, x := range list {
		if x.Early {
			out[i] = n.Holds.HasLease(x.ID, x.Epoch)
		} else {
			out[i] = n.Holds.ConfirmOrDeny(x.ID, x.Epoch, now)
		}
	}
	return out, nil
}
