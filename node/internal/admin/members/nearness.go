package members

import (
	"slices"
	"time"
)

// A commit takes one round trip from the leader to its nearest quorum. Leadership goes only to a node whose
// quorum latency is close to the best, and leaves a node whose latency is far from it. The gap between the two
// limits is the hysteresis. The constant term makes all nodes of a LAN equal.
const nearMargin = 10 * time.Millisecond

func isNear(latency, best time.Duration) bool { return latency <= best+best/2+nearMargin }
func isFar(latency, best time.Duration) bool  { return latency > 2*best+2*nearMargin }

// nearness holds the quorum latencies of a shard's connected voters. In the zero value all nodes are near.
type nearness struct {
	latency map[uint64]time.Duration
	best    time.Duration
}

func (x nearness) near(id uint64) bool { return isNear(x.latency[id], x.best) }
func (x nearness) far(id uint64) bool  { return isFar(x.latency[id], x.best) }

// measureNearness computes the quorum latencies of the connected voters among the given number of voters. It
// returns false if a round-trip time is unknown, or there is no quorum.
func measureNearness(connected []uint64, voters int, roundTrip func(a, b uint64) (time.Duration, bool)) (nearness, bool) {
	x := nearness{latency: map[uint64]time.Duration{}}
	if len(connected) <= voters/2 {
		return nearness{}, false
	}
	for i, a := range connected {
		trips := []time.Duration{0} // its own vote
		for _, b := range connected {
			if a == b {
				continue
			}
			rtt, known := roundTrip(a, b)
			if !known {
				return nearness{}, false
			}
			trips = append(trips, rtt)
		}
		slices.Sort(trips)
		if x.latency[a] = trips[voters/2]; i == 0 || x.latency[a] < x.best {
			x.best = x.latency[a]
		}
	}
	return x, true
}

// nearness measures a shard's voters. While one of them runs a release that ignores distance, all count as near,
// because that node would hand the leadership straight back.
func (n *Members) nearness(voters []uint64) (x nearness, measured bool) {
	connected := slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool { return id != n.ID.RaftID && !n.Peers.Up(id) })
	if slices.ContainsFunc(connected, func(id uint64) bool { return id != n.ID.RaftID && !n.Peers.ReportsRoundTrips(id) }) {
		return nearness{}, true
	}
	return measureNearness(connected, len(voters), n.Peers.RoundTrip)
}

// successor returns the node that should take over from the leader self, or 0 for none. It is the first eligible
// node in the order of preference that is near, unless self comes earlier and is not far. A leader that is not in
// the list must leave, and falls back on any eligible node.
func (x nearness) successor(self uint64, preferred []uint64, eligible func(uint64) bool) uint64 {
	for _, id := range preferred {
		switch {
		case id == self && !x.far(id):
			return 0
		case id != self && x.near(id) && eligible(id):
			return id
		}
	}
	if i := slices.IndexFunc(preferred, eligible); i >= 0 && !slices.Contains(preferred, self) {
		return preferred[i]
	}
	return 0
}
