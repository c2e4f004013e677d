package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// quorum is a shard's reachable voters, and how many of them it can lose.
type quorum struct {
	up    []string
	spare int
}

func quorumsOf(c *api.Cluster) (list []quorum) {
	for _, s := range c.Shards {
		voters := s.Voters
		if len(voters) == 0 { // it has no leader, and no replica here
			voters = s.Placed
		}
		var up []string
		for _, x := range c.Nodes {
			if x.State == "alive" && slices.Contains(voters, x.NodeID) {
				up = append(up, x.NodeID)
			}
		}
		list = append(list, quorum{up, len(up) - (len(voters)/2 + 1)})
	}
	return list
}

// survives reports whether every shard keeps its quorum if the given nodes fail.
func survives(shards []quorum, failed ...string) bool {
	for _, q := range shards {
		for _, node := range failed {
			if slices.Contains(q.up, node) {
				q.spare--
			}
		}
		if q.spare < 0 {
			return false
		}
	}
	return true
}

// describePairs says how many failures of two nodes the cluster survives, unless that is all or none.
func describePairs(c *api.Cluster) string {
	shards := quorumsOf(c)
	alive := slices.DeleteFunc(slices.Clone(c.Nodes), func(x api.NodeStatus) bool { return x.State != "alive" })
	pairs, survived := 0, 0
	for i := range alive {
		for k := range i {
			pairs++
			if survives(shards, alive[i].NodeID, alive[k].NodeID) {
				survived++
			}
		}
	}
	if survived == 0 || survived == pairs {
		return ""
	}
	return fmt.Sprintf("; %d of the %d pairs of nodes may fail together", survived, pairs)
}

// checkZones reports which zones the cluster can lose now.
func checkZones(c *api.Cluster, add route.AddCheck) {
	nodes := map[string][]string{}
	for _, x := range c.Nodes {
		nodes[x.Zone] = append(nodes[x.Zone], x.NodeID)
	}
	unknown := nodes[""]
	delete(nodes, "")
	zones, shards := slices.Sorted(maps.Keys(nodes)), quorumsOf(c)
	needed := slices.DeleteFunc(slices.Clone(zones), func(zone string) bool { return survives(shards, nodes[zone]...) })
	switch {
	case len(zones) == 0:
	case len(unknown) > 0:
		add(route.LayerCoordination, "zones", route.CheckWarn, "start every node with --zone", "nodes without a zone: %s", strings.Join(unknown, ", "))
	case len(zones) == 1:
		add(route.LayerCoordination, "zones", route.CheckOK, "", "all nodes are in zone %s, so the cluster does not survive its loss", zones[0])
	case len(needed) > 0:
		add(route.LayerCoordination, "zones", route.CheckWarn, "start the nodes that are down, wait for moving replicas, or spread the nodes evenly over at least three zones",
			"the cluster does not survive the loss of zone %s", strings.Join(needed, " or "))
	default:
		add(route.LayerCoordination, "zones", route.CheckOK, "", "the cluster survives the loss of any one zone: %s", strings.Join(zones, ", "))
	}
}
