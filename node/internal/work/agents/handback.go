package agents

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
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
//   - Returning a lease is retried against the current shard leader ([Agents.returnGrants]). It does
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

// returnGrants returns unstarted leases to their shards. It is synchronous only for in-memory leases of
// shards that this node leads.
func (n *Agents) returnGrants(gs []lease.Grant) { n.startReturns(gs) }

// startReturns implements returnGrants. Each returned channel is closed when one shard's request has ended.
func (n *Agents) startReturns(gs []lease.Grant) (pending []<-chan struct{}) {
	byShard := map[uint32][]lease.WireGrant{}
	for _, g := range gs {
		shard := g.ID.Shard()
		if d := n.LeaseTable(shard); d != nil {
			if c, done := d.GiveBack(g.ID, g.Epoch); done && c == nil {
				continue
			}
		}
		byShard[shard] = append(byShard[shard], lease.WireGrant{ID: g.ID, Epoch: g.Epoch})
	}
	for shard, list := range byShard {
		done := make(chan struct{})
		pending = append(pending, done)
		n.Background(func() {
			defer close(done)
			if _, err := route.OnLeader(n.Ctx, n.Router, shard, route.MethodReturnLeases, list, n.giveBackHere); err != nil && !n.Closing() {
				n.Cfg.Logger.Warn("failed to return leases; they will expire normally", "layer", "L5", "shard", shard, "count", len(list), "error", err)
			}
		})
	}
	return pending
}

// giveBackHere runs on the shard leader and handles the leases sent by returnGrants.
func (n *Agents) giveBackHere(ctx context.Context, list []lease.WireGrant) (struct{}, error) {
	byShard := map[uint32][]ledger.Command{}
	for _, g := range list {
		d := n.LeaseTable(g.ID.Shard())
		if d == nil {
			return struct{}{}, problem.ErrNotLeader
		}
		c, done := d.GiveBack(g.ID, g.Epoch)
		if !done {
			return struct{}{}, problem.ErrNotLeader
		}
		if c != nil {
			byShard[g.ID.Shard()] = append(byShard[g.ID.Shard()], c)
		}
	}
	for shard, cmds := range byShard {
		for part := range slices.Chunk(cmds, route.MaxForwarded) {
			for _, a := range n.DoLocal(ctx, shard, part) {
				if a.Err != nil {
					return struct{}{}, a.Err
				}
			}
		}
	}
	return struct{}{}, nil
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
					n.returnGrants([]lease.Grant{{ID: x.ID, Epoch: x.Epoch}})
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
