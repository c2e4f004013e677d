package members

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/raftstore"
)

// Timings of balanceLoop.
const (
	balanceInterval = 500 * time.Millisecond
	balanceTurns    = 6 // a leader that may stay is looked at in one turn of so many
)

// balanceLoop gives leadership to the node that should have it by placement, so
// that leaders spread evenly. A node that is to lose its replica gives it away in
// the next turn.
func (n *Members) balanceLoop() {
	turn := 0
	n.Every(balanceInterval, func() {
		for _, s := range n.Store.Status() {
			if s.Leader != n.ID.RaftID || n.Draining.Load() {
				continue
			}
			p, ok := n.Placement(s.Shard)
			if !ok || turn%balanceTurns != 0 && slices.Contains(p.Voters, n.ID.RaftID) {
				continue
			}
			n.giveLead(&s, p.Voters)
		}
		turn++
	})
}

// giveLead has the first node of the list that is fit for it lead a shard. This node
// keeps the shard if it comes first.
func (n *Members) giveLead(s *raftstore.ShardStatus, to []uint64) {
	for _, id := range to {
		if id == n.ID.RaftID {
			return
		}
		if !slices.Contains(s.Voters, id) || !n.Peers.Up(id) || !CaughtUp(s, id) {
			continue
		}
		n.Background(func() { // a second request changes nothing
			if err := n.Store.TransferLeader(n.Ctx, s.Shard, id); err != nil {
				n.Cfg.Logger.Debug("lead not transferred", "layer", "L5", "shard", s.Shard, "error", err)
			}
		})
		return
	}
}

// CaughtUp says that a follower has the leader's log, except for the last moment.
func CaughtUp(s *raftstore.ShardStatus, id uint64) bool {
	for _, f := range s.Followers {
		if f.RaftID == id {
			return f.Active && !f.Snapshot && f.KeepsUp
		}
	}
	return false
}

// GiveLeads has followers that are up lead the shards that this node leads. It offers
// a shard that one follower does not take to the next, as long as ctx allows.
func (n *Members) GiveLeads(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, giveLeadsLimit)
	defer cancel()
	for turn := 0; ctx.Err() == nil; turn++ {
		var wg contain.Group
		left := 0
		for _, s := range n.Store.Status() {
			if s.Leader != n.ID.RaftID {
				continue
			}
			up := slices.DeleteFunc(slices.Clone(s.Voters), func(id uint64) bool { return id == n.ID.RaftID || !n.Peers.Up(id) })
			if len(up) == 0 {
				continue
			}
			left++
			wg.Go(func() {
				if err := n.Store.TransferLeader(ctx, s.Shard, up[turn%len(up)]); err != nil {
					n.Cfg.Logger.Debug("lead not transferred", "layer", "L5", "shard", s.Shard, "error", err)
					n.Pause(ctx, nil)
				}
			})
		}
		wg.Wait()
		if left == 0 {
			return
		}
	}
}

// giveLeadsLimit bounds how long GiveLeads may delay a stop.
const giveLeadsLimit = 2 * time.Second
