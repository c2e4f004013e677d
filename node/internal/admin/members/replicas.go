package members

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/clock"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// leadsLoop announces the shards that this node leads, which is the only way for a node without a
// replica to find their leader. It also keeps the peer connections in sync with the member list.
func (n *Members) leadsLoop() {
	t := n.Ticker(route.PeersInterval)
	defer t.Stop()
	known := map[uint64]lease.NodeRef{}
	var told map[uint32]uint64
	lost := route.Leaderless{Timing: n.Cfg.Timing}
	leadsEvery := int(n.Cfg.Timing.Periodic(route.LeadsInterval) / route.PeersInterval)
	clockTold := time.Now()
	for turn := 0; ; turn++ {
		if time.Since(clockTold) >= clock.Interval {
			n.BroadcastClock()
			clockTold = time.Now()
		}
		n.CheckClock()
		n.followPeers(known)
		n.watchLeaderless(&lost, n.Cfg.Now())
		if led := n.LedHere(); turn%leadsEvery == 0 || !maps.Equal(led, told) {
			n.NotifyPeers(route.NotifyLeads, led) // resent periodically, so a loss is harmless
			told = led
		}
		select {
		case <-n.Ctx.Done():
			return
		case <-n.LeadershipChanged:
			turn = -1 // announce in the next iteration
		case <-t.C:
		}
	}
}

// followPeers connects to members and disconnects from removed nodes. The map known holds the addresses from
// earlier calls. Unchanged addresses are skipped, because SetPeer resets the redial backoff.
func (n *Members) followPeers(known map[uint64]lease.NodeRef) {
	others := n.Others()
	for _, x := range others {
		if known[x.RaftID] != x {
			known[x.RaftID] = x
			n.Peers.SetPeer(x.RaftID, x.NodeID, x.PeerAddr)
		}
	}
	for _, p := range n.Peers.Peers() {
		replaced := slices.ContainsFunc(others, func(x lease.NodeRef) bool { return x.NodeID == p.NodeID && x.RaftID != p.RaftID })
		if replaced || n.IsRemoved(p.RaftID) {
			n.Cfg.Logger.Info("node removed; its connections are now rejected", "layer", "L5", "peer", p.NodeID)
			n.Peers.RemovePeer(p.RaftID)
			n.Cfg.Clock.RemovePeer(p.RaftID)
			n.depths.Set(p.RaftID, nil)
			delete(known, p.RaftID)
		}
	}
}
