package control

import (
	"slices"

	"github.com/quorate/quorate/ledger/shard"
)

// Since Format4, placement limits the damage of simultaneous failures: by zones (zones.go), or else by groups
// of nodes (replica_groups.go). These rules take precedence over an even load.

// placementRule reports whether a node, given as an index of planner.nodes, may join a shard's other voters.
type placementRule func(others []uint64, node int) bool

func anyNode([]uint64, int) bool { return true }

// rules returns the rule of each shard, or nil if any placement is as good as another. The arguments control and
// tasks are the numbers of voters.
func (p *planner) rules(next [][]uint64, control, tasks int) []placementRule {
	if p.severalZones() {
		rules := slices.Repeat([]placementRule{p.zoneRule(tasks)}, len(next))
		rules[shard.ControlShard] = p.zoneRule(control)
		return rules
	}
	if len(p.nodes) < 2*tasks || (len(next)-1)*tasks <= len(p.nodes) { // one group, or at most one shard per node
		return nil
	}
	rules := slices.Repeat([]placementRule{anyNode}, len(next))
	groups := p.formGroups(next, tasks)
	p.assignShards(next, groups)
	for _, g := range groups {
		for _, shard := range g.shards {
			rules[shard] = g.allows
		}
	}
	return rules
}

// enforce removes the voters that break their shard's rule.
func (p *planner) enforce(next [][]uint64, rules []placementRule) {
	for shardID, allows := range rules {
		var kept []uint64
		for _, id := range next[shardID] {
			if i, _ := p.at(id); allows(kept, i) {
				kept = append(kept, id)
			} else if shardID != shard.ControlShard {
				p.load[i]--
			}
		}
		next[shardID] = kept
	}
}

// levelWithin is like level, but obeys the rules. Each move closes the widest gap in load that they allow.
func (p *planner) levelWithin(next [][]uint64, rules []placementRule) {
	for {
		var voter *uint64
		to, widest := 0, 1
		for shardID := len(next) - 1; shardID > shard.ControlShard; shardID-- {
			for k, id := range next[shardID] {
				others := slices.Delete(slices.Clone(next[shardID]), k, k+1)
				load := p.loadOf(id)
				for i, candidate := range p.nodes {
					if gap := load - p.load[i]; gap > widest && !slices.Contains(others, candidate) && rules[shardID](others, i) {
						voter, to, widest = &next[shardID][k], i, gap
					}
				}
			}
		}
		if voter == nil {
			return
		}
		from, _ := p.at(*voter)
		*voter = p.nodes[to]
		p.load[from]--
		p.load[to]++
	}
}

// levelLeadsWithin continues where levelLeads stops because the two extreme nodes share no shard.
func (p *planner) levelLeadsWithin(next [][]uint64) {
	for moved := true; moved; {
		moved = false
		for _, voters := range next {
			for k := range voters {
				from, _ := p.at(voters[0])
				to, _ := p.at(voters[k])
				if p.leads[from]-p.leads[to] > 1 {
					putFirst(voters, k)
					p.leads[from]--
					p.leads[to]++
					moved = true
				}
			}
		}
	}
}
