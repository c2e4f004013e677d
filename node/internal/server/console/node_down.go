package console

import (
	"slices"

	"github.com/quorate/quorate/node/api"
)

// nodesDown is the overview's first item, because an unreachable node often causes the others.
type nodesDown struct {
	Names []string
	Check check // the doctor's result about them; zero if it could not be loaded
}

// NodesUp returns the number of reachable nodes.
func (f *frame) NodesUp() int { return len(f.Cluster.Nodes) - len(f.Lost()) }

// checksByCause is like Checks, but merges the warnings that follow from an unreachable node into the warning about
// that node. It never omits a failed check.
func (f *frame) checksByCause() []check {
	list := f.Checks()
	peers := slices.IndexFunc(list, func(c check) bool { return c.Name == api.CheckPeers && c.Status != "ok" })
	if peers < 0 {
		return list
	}
	for _, c := range list {
		if c.Name == "tolerance" && f.followsFromLostNode(c) {
			list[peers].Detail += "; " + c.Detail
		}
	}
	return slices.DeleteFunc(list, f.followsFromLostNode)
}

// followsFromLostNode reports whether an unreachable node is enough to explain a warning.
func (f *frame) followsFromLostNode(c check) bool {
	if c.Status != "warn" {
		return false
	}
	switch c.Name {
	case "consensus":
		lost := f.Lost()
		isReachable := func(node string) bool { return !slices.Contains(lost, node) }
		return !slices.ContainsFunc(f.Cluster.Shards, func(s api.ShardStatus) bool { return slices.ContainsFunc(s.Lagging, isReachable) })
	case "placement", "tolerance":
		return f.Cluster.Replication != nil && len(f.Cluster.Nodes) >= f.Cluster.Replication.Factor
	case "zones":
		return !slices.ContainsFunc(f.Cluster.Nodes, func(n api.NodeStatus) bool { return n.Zone == "" })
	}
	return false
}
