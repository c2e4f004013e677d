package control

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/ledger/shard"
)

// If many shards are spread freely, every pair of nodes holds the majority of one, so any two failures stop
// a shard. Without zones, the planner therefore divides the nodes into disjoint groups, and keeps each task shard
// within one. Failures in different groups then do not add up.
//
// Groups are not stored. They are derived from the shards that nodes share, so a settled placement yields the
// same groups again, and a change of members moves few replicas.

// replicaGroup is a set of nodes and the task shards that it holds.
type replicaGroup struct {
	nodes  []int // indexes of planner.nodes
	shards []int
}

// formGroups returns as many groups of the given size as possible. The remaining nodes enlarge them.
func (p *planner) formGroups(next [][]uint64, size int) []*replicaGroup {
	var all, taken []int
	shared := make([][]int, len(p.nodes)) // task shards per pair of nodes
	for i := range shared {
		shared[i] = make([]int, len(p.nodes))
		all = append(all, i)
	}
	for _, voters := range next[1:] {
		for _, a := range voters {
			for _, b := range voters {
				i, _ := p.at(a)
				k, _ := p.at(b)
				shared[i][k]++
			}
		}
	}
	ties := func(node int, to []int) (sum int) {
		for _, other := range to {
			sum += shared[node][other]
		}
		return sum
	}
	free := slices.Clone(all)
	var groups []*replicaGroup
	for len(free) >= size {
		g := &replicaGroup{}
		for range size { // prefer ties to this group, then none to earlier groups, then intact replica sets
			best := slices.MaxFunc(free, func(a, b int) int {
				return cmp.Or(ties(a, g.nodes)-ties(b, g.nodes), ties(b, taken)-ties(a, taken), ties(a, all)-ties(b, all))
			})
			g.nodes = append(g.nodes, best)
			free = slices.DeleteFunc(free, func(node int) bool { return node == best })
		}
		groups = append(groups, g)
		taken = append(taken, g.nodes...)
	}
	for _, node := range free {
		g := slices.MaxFunc(groups, func(a, b *replicaGroup) int { return ties(node, a.nodes) - ties(node, b.nodes) })
		g.nodes = append(g.nodes, node)
	}
	return groups
}

// assignShards gives each task shard to the group that has most of its voters. It then reassigns the shards that
// are cheapest to move, as long as that relieves the group with the most shards per node.
func (p *planner) assignShards(next [][]uint64, groups []*replicaGroup) {
	held := func(g *replicaGroup, shard int) (voters int) {
		for _, node := range g.nodes {
			if slices.Contains(next[shard], p.nodes[node]) {
				voters++
			}
		}
		return voters
	}
	for shardID := len(next) - 1; shardID > shard.ControlShard; shardID-- {
		g := slices.MaxFunc(groups, func(a, b *replicaGroup) int { return held(a, shardID) - held(b, shardID) })
		g.shards = append(g.shards, shardID)
	}
	for {
		from := slices.MaxFunc(groups, func(a, b *replicaGroup) int { return compareLoads(a, 0, b, 0) })
		to := slices.MinFunc(groups, func(a, b *replicaGroup) int { return compareLoads(a, 1, b, 1) })
		if compareLoads(from, 0, to, 1) <= 0 {
			return
		}
		cost := func(shard int) int { return held(from, shard) - held(to, shard) }
		moved := slices.MinFunc(from.shards, func(a, b int) int { return cost(a) - cost(b) })
		from.shards = slices.DeleteFunc(from.shards, func(shard int) bool { return shard == moved })
		to.shards = append(to.shards, moved)
	}
}

// compareLoads compares the shards per node that two groups would have with some extra shards.
func compareLoads(a *replicaGroup, extraA int, b *replicaGroup, extraB int) int {
	return (len(a.shards)+extraA)*len(b.nodes) - (len(b.shards)+extraB)*len(a.nodes)
}

// allows is the placementRule of the group's shards.
func (g *replicaGroup) allows(_ []uint64, node int) bool { return slices.Contains(g.nodes, node) }
