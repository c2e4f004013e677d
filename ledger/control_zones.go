package ledger

import (
	"fmt"
	"slices"
)

const kindNodeZone kind = 89

// NodeZone records a member's zone, which is a set of nodes that may fail together. An empty zone means none.
type NodeZone struct {
	RaftID uint64
	Zone   string
}

func (*NodeZone) kind() kind { return kindNodeZone }

// Append implements Command.
func (c *NodeZone) Append(dst []byte) []byte {
	return appendString(appendUint(appendHead(dst, kindNodeZone), c.RaftID), c.Zone)
}

func (c *NodeZone) read(r *reader) { c.RaftID, c.Zone = r.uint(), r.string() }

func (c *Control) nodeZone(x *NodeZone) Outcome {
	m, ok := c.Member(x.RaftID)
	switch {
	case len(x.Zone) > maxNameBytes:
		return invalidf("the zone exceeds %d bytes", maxNameBytes)
	case !ok:
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("there is no member with raft ID %016x", x.RaftID)}
	case m.Zone == x.Zone:
		return Outcome{Replayed: true}
	}
	m.Zone = x.Zone
	c.members.put(&m)
	c.replan()
	c.record(Record{Verb: VerbNodeState, Actor: m.NodeID, Detail: cut(fmt.Sprintf("node %s: zone %q", m.NodeID, m.Zone), maxDetailBytes)})
	return Outcome{}
}

// severalZones reports whether the nodes name at least two zones.
func (p *planner) severalZones() bool {
	named := slices.DeleteFunc(slices.Clone(p.zones), func(zone string) bool { return zone == "" })
	return len(slices.Compact(named)) > 1
}

// zoneShare returns how many of a shard's voters one zone may have: a minority, or else as few as possible.
// A node without a zone is a zone of its own.
func (p *planner) zoneShare(voters int) int {
	for share := max((voters-1)/2, 1); ; share++ {
		room, used := 0, map[string]int{}
		for _, zone := range p.zones {
			used[zone]++
			if zone == "" || used[zone] <= share {
				room++
			}
		}
		if room >= voters {
			return share
		}
	}
}

// zoneRule keeps each zone within its share of the given number of voters.
func (p *planner) zoneRule(voters int) placementRule {
	share := p.zoneShare(voters)
	return func(others []uint64, node int) bool {
		used := 0
		for _, id := range others {
			if i, _ := p.at(id); p.zones[i] == p.zones[node] {
				used++
			}
		}
		return used < share || p.zones[node] == ""
	}
}
