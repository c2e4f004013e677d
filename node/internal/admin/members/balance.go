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
	balanceTurns    = 6 // a leader that keeps its replica is rebalanced only once in this many iterations
)

// balanceLoop transfers leadership to each shard's preferred node, so that leaders are spread evenly
// over the nodes near the quorum. A leader that is about to lose its replica, or rejects work that the majority
// can take, gives up leadership in the very next iteration.
func (n *Members) balanceLoop() {
	turn := 0
	n.Every(balanceInterval, func() {
		for _, s := range n.Store.Status() {
			if s.Leader != n.ID.RaftID || n.Draining.Load() {
				continue
			}
			p, ok := n.Placement(s.Shard)
			if !ok || turn%balanceTurns != 0 && slices.Contains(p.Voters, n.ID.RaftID) && n.pressure() < pressureFull {
				continue
			}
			n.transferLead(&s, p.Voters)
		}
		turn++
	})
}

// successor returns the first of the given nodes that is a caught-up voter near the quorum, or 0; see
// [nearness.successor]. A leader that may stay waits until the distances are known and the links are not saturated.
func (n *Members) successor(s *raftstore.ShardStatus, to []uint64) uint64 {
	x, measured := n.nearness(s.Voters)
	if slices.Contains(to, n.ID.RaftID) && (!measured || n.Peers.Saturated(balanceTurns*balanceInterval)) {
		return 0
	}
	return x.successor(n.ID.RaftID, to, func(id uint64) bool { return slices.Contains(s.Voters, id) && n.Peers.Up(id) && CaughtUp(s, id) })
}

// transferLead transfers a shard's leadership to its successor among those of the given nodes that have room for work.
func (n *Members) transferLead(s *raftstore.ShardStatus, to []uint64) {
	fallback := n.successor(s, to)
	if fallback == 0 && n.pressure() < pressureFull {
		return
	}
	n.Background(func() { // a repeated request is harmless
		id := n.successor(s, n.unpressed(s.Voters, to))
		if id == 0 && !slices.Contains(to, n.ID.RaftID) { // this node must leave in any case
			id = fallback
		}
		if id == 0 {
			return
		}
		if err := n.Store.TransferLeader(n.Ctx, s.Shard, id); err != nil {
			n.Cfg.Logger.Debug("leadership transfer failed", "layer", "L5", "shard", s.Shard, "error", err)
		}
	})
}

// CaughtUp reports whether a follower is active and has all but the most recent log entries.
func CaughtUp(s *raftstore.ShardStatus, id uint64) bool {
	for _, f := range s.Followers {
		if f.RaftID == id {
			return f.Active && !f.Snapshot && f.KeepsUp
		}
	}
	return false
}

// TransferLeaderships transfers all of this node's leaderships to reachable followers. If a transfer fails,
// it tries the next follower until ctx is done.
func (n *Members) TransferLeaderships(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, n.PeerTimeout(transferLeadershipsTimeout))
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
					n.Cfg.Logger.Debug("leadership transfer failed", "layer", "L5", "shard", s.Shard, "error", err)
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

// transferLeadershipsTimeout bounds how long TransferLeaderships may delay a stop.
const transferLeadershipsTimeout = 2 * time.Second
