package control

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// NodeZone records a member's zone, which is a set of nodes that may fail together. An empty zone means none.
type NodeZone struct {
	RaftID uint64
	Zone   string
}

func (c *Control) nodeZone(x *NodeZone) shard.Outcome {
	m, ok := c.Member(x.RaftID)
	switch {
	case len(x.Zone) > wire.MaxNameBytes:
		return invalidf("the zone exceeds %d bytes", wire.MaxNameBytes)
	case !ok:
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("there is no member with raft ID %016x", x.RaftID)}
	case m.Zone == x.Zone:
		return shard.Outcome{Replayed: true}
	}
	m.Zone = x.Zone
	c.members.put(&m)
	c.replan()
	c.record(shard.Record{Verb: shard.VerbNodeState, Actor: m.NodeID, Detail: wire.Cut(fmt.Sprintf("node %s: zone %s", m.NodeID, stable.Quote(m.Zone)), wire.MaxDetailBytes)})
	return shard.Outcome{}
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
