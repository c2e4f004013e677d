package route

import (
	"maps"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/timing"
)

// LeaderlessAfter is how long a shard may be leaderless on a LAN before the node logs a one-time diagnosis.
const LeaderlessAfter = 5 * time.Second

// Leaderless tracks how long each shard has had no known leader.
type Leaderless struct {
	Timing   timing.Timing // scales LeaderlessAfter
	since    map[uint32]time.Time
	Reported map[uint32]bool
	Asked    time.Time // when this node last asked the others for the members
}

// Check returns two lists: the shards that have just been leaderless for LeaderlessAfter, and the shards from
// an earlier such list that have a leader again.
func (h *Leaderless) Check(now time.Time, shards uint32, leader func(uint32) uint64) (due, back []uint32) {
	for shard := range shards {
		began, ok := h.since[shard]
		switch known := leader(shard) != 0; {
		case known && ok:
			if h.Reported[shard] {
				back = append(back, shard)
			}
			delete(h.since, shard)
			delete(h.Reported, shard)
		case !known && !ok:
			if h.since == nil {
				h.since, h.Reported = map[uint32]time.Time{}, map[uint32]bool{}
			}
			h.since[shard] = now
		case !known && !h.Reported[shard] && now.Sub(began) >= h.Timing.Failover(LeaderlessAfter):
			h.Reported[shard] = true
			due = append(due, shard)
		}
	}
	return due, back
}

// HasLeader reports whether this node knows a leader of the shard, and is connected to it.
func (n *Router) HasLeader(shard uint32) bool {
	id, _ := n.Leaders.Of(shard)
	return id != 0 && (id == n.ID.RaftID || n.Peers != nil && n.Peers.Up(id))
}

// SetStalled records the shards that have been leaderless for LeaderlessAfter.
func (n *Router) SetStalled(shards map[uint32]bool) {
	if old := n.stalled.Load(); old == nil || !maps.Equal(*old, shards) {
		n.stalledAt.Store(n.LedgerMillis())
		n.stalled.Store(new(maps.Clone(shards)))
	}
}

// StalledAt returns a ledger time since which all stalled shards have had no leader.
func (n *Router) StalledAt() int64 { return n.stalledAt.Load() - LeaderlessAfter.Milliseconds() }

// Stalled reports whether a shard has been leaderless for longer than an election takes. Work that involves
// all shards should not wait for such a shard.
func (n *Router) Stalled(shard uint32) bool {
	shards := n.stalled.Load()
	return shards != nil && (*shards)[shard] && !n.HasLeader(shard)
}
