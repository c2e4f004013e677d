package health

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
)

// unservedIn returns a shard's queues that no healthy agent serves, in the fleets that a caller may see. It omits the
// queues of an absent link, because sites are expected to be offline.
func (n *Health) unservedIn(r replica, caller *api.Caller) (list []api.UnservedQueue) {
	pools := sync.OnceValue(n.capabilitiesByPool) // an idle shard need not read the agents
	links := n.sites.Index()
	now := n.LedgerMillis()
	r.leases.EachCount(func(fleet, capability string, c lease.TableCounts) {
		if c.Offered == 0 || !caller.Sees(fleet) || eligibility.IsCarrier(capability) {
			return
		}
		if n.hasAgent(fleetQueue{fleet, capability}, pools()) || isAbsent(links.Taker(fleet, capability)) {
			return
		}
		list = append(list, api.UnservedQueue{FleetID: fleet, Capability: capability, Queued: c.Offered, OldestSeconds: float64(max(now-c.Oldest, 0)) / 1000})
	})
	return list
}

// hasAgent reports whether a healthy agent has a queue's capability and may work for its fleet.
func (n *Health) hasAgent(q fleetQueue, pools map[string]capabilitySet) bool {
	for pool, able := range pools {
		if able.covers(q.capability) && n.eligibility.Serves(pool, q.fleet) {
			return true
		}
	}
	return false
}

// mergeUnserved adds up the shards' unserved queues, and sorts them by capability and fleet.
func mergeUnserved(parts []taskCounts) []api.UnservedQueue {
	sums := map[fleetQueue]api.UnservedQueue{}
	for _, part := range parts {
		for _, q := range part.Unserved {
			key := fleetQueue{q.FleetID, q.Capability}
			q.Queued += sums[key].Queued
			q.OldestSeconds = max(q.OldestSeconds, sums[key].OldestSeconds)
			sums[key] = q
		}
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b api.UnservedQueue) int {
		return cmp.Or(cmp.Compare(a.Capability, b.Capability), cmp.Compare(a.FleetID, b.FleetID))
	})
}
