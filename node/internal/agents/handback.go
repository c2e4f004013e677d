package agents

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/lease"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/route"
)

// A lease that a node got for its agent, and what becomes of it when a message
// is lost, the node dies or the shard's leader changes:
//
//   - It counts as held when the agent's node has entered it, before the agent
//     hears of it. What was told to a new leader as not held is not entered any
//     more ([holds.admit]): the leader may have given it to others.
//   - The desk asks the node after confirmMillis whether it arrived, if the task
//     has not ended by then ([Agents.askHeld]); only a node's word that it does not
//     hold the lease ends it early, and the node keeps that word. A node that
//     cannot be asked has until the lease ends.
//   - What goes back is brought to whoever leads the shard until it is there
//     ([Agents.handBack]); no attempt is counted.

// grantsConfirmed takes word of leases that arrived, as nodes of earlier versions
// send it. It was a fiftieth of all nodes' CPU at saturation, and most of those
// tasks had ended before anybody would have asked.
func (n *Agents) grantsConfirmed(body []byte) {
	list, err := lease.ReadGrants(body)
	if err != nil {
		return
	}
	for _, g := range list {
		if d := n.Desk(g.ID.Shard()); d != nil {
			d.Confirm(g.ID, g.Epoch)
		}
	}
}

// handBack ends leases whose tasks nobody began with. Leases that are not in
// the log and of shards led here are back when it returns.
func (n *Agents) handBack(gs []lease.Grant) {
	byShard := map[uint32][]lease.Stolen{}
	for _, g := range gs {
		shard := g.ID.Shard()
		if d := n.Desk(shard); d != nil {
			if c, done := d.GiveBack(g.ID, g.Epoch); done && c == nil {
				continue
			}
		}
		byShard[shard] = append(byShard[shard], lease.Stolen{ID: g.ID, Epoch: g.Epoch})
	}
	for shard, list := range byShard {
		n.Background(func() {
			if _, err := route.OnLeader(n.Ctx, n.Router, shard, route.MethodGiveBack, list, n.giveBackHere); err != nil && !n.Closing() {
				n.Cfg.Logger.Warn("leases not given back; they run out instead", "layer", "L5", "shard", shard, "count", len(list), "error", err)
			}
		})
	}
}

// giveBackHere is the leader's side of handBack.
func (n *Agents) giveBackHere(ctx context.Context, list []lease.Stolen) (struct{}, error) {
	byShard := map[uint32][]ledger.Command{}
	for _, g := range list {
		d := n.Desk(g.ID.Shard())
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
			for _, a := range n.DoHere(ctx, shard, part) {
				if a.Err != nil {
					return struct{}{}, a.Err
				}
			}
		}
	}
	return struct{}{}, nil
}

// askHeld asks the nodes of leases that were not confirmed whether they hold
// them.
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
				return // asked again
			}
			for i, x := range asked {
				if d := n.Desk(x.ID.Shard()); d != nil && holds[i] {
					d.Confirm(x.ID, x.Epoch)
				} else if !x.Early {
					n.handBack([]lease.Grant{{ID: x.ID, Epoch: x.Epoch}})
				}
			}
		})
	}
}

// holdingHere says which leases an agent of this node holds. Those that none
// does are not taken any more.
func (n *Agents) holdingHere(_ context.Context, list []heldReport) ([]bool, error) {
	out := make([]bool, len(list))
	now := n.NowMillis()
	for i, x := range list {
		if x.Early {
			out[i] = n.Holds.HasLease(x.ID, x.Epoch)
		} else {
			out[i] = n.Holds.Holding(x.ID, x.Epoch, now)
		}
	}
	return out, nil
}
