package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// replicationOf summarizes the replicas of c's shards. The weakest shard determines the fault tolerance.
func replicationOf(c *api.Cluster, factor int) *api.ReplicationStatus {
	r := &api.ReplicationStatus{Factor: factor, Survives: len(c.Nodes)}
	for _, q := range quorumsOf(c) {
		r.Survives = max(0, min(r.Survives, q.spare))
	}
	for _, s := range c.Shards {
		if s.Moving {
			r.MovingShards++
		}
	}
	return r
}

// votersDisagree reports whether a voter has yet to apply the shard's latest membership change. Until it has, it counts
// votes by the former membership, so the shard may survive fewer failures than its size suggests.
func votersDisagree(s *api.ShardStatus, all map[uint64]stats) bool {
	var views [][]uint64
	for _, node := range all {
		if node.Voters != nil && slices.Contains(s.Voters, node.NodeID) {
			views = append(views, node.Voters[s.Shard])
		}
	}
	return len(slices.CompactFunc(views, slices.Equal)) > 1
}

// checkTolerance reports how many nodes may fail at once, and the progress of a change.
func checkTolerance(c *api.Cluster, add route.AddCheck) {
	r := c.Replication
	detail := r.Describe(len(c.Shards))
	members := 0
	var spare []string
	for _, x := range c.Nodes {
		if x.Role != "member" && x.Role != "maintenance" {
			continue
		}
		members++
		if !slices.ContainsFunc(c.Shards, func(s api.ShardStatus) bool { return s.Kind == "tasks" && slices.Contains(s.Placed, x.NodeID) }) {
			spare = append(spare, x.NodeID)
		}
	}
	if len(spare) > 0 && len(spare) < members {
		detail += "; no task shard on " + strings.Join(spare, ", ")
	}
	detail += describePairs(c)
	switch {
	case members < r.Factor && r.Factor > control.ReplicationFactor:
		add(route.LayerCoordination, "tolerance", route.CheckWarn, fmt.Sprintf("add nodes with quorate node add ID, or run quorate cluster replication %d", control.ReplicationFactor),
			"%s; there are only %d full members", detail, members)
	case r.Survives == 0 && members > 1:
		add(route.LayerCoordination, "tolerance", route.CheckWarn, "start the nodes that are down, or follow the advice of the placement check", "%s", detail)
	case members >= control.MaxReplicationFactor && r.Factor < control.MaxReplicationFactor:
		add(route.LayerCoordination, "tolerance", route.CheckOK, "", "%s; `quorate cluster replication %d` makes it survive two", detail, control.MaxReplicationFactor)
	default:
		add(route.LayerCoordination, "tolerance", route.CheckOK, "", "%s", detail)
	}
}
