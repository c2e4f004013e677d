package members

import (
	"context"
	"maps"
	"slices"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/raftstore"
)

// A leader admits work by its own disk space and memory. One that has much less of either than the majority would
// reject work that the cluster can take, so it gives up its leaderships until it has caught up.

// pressure grades the scarcer of a node's disk space and memory. Nodes exchange the values.
type pressure uint8

const (
	pressureNone      pressure = iota
	pressureNear               // the node will soon reject new tasks
	pressureFull               // it rejects new tasks
	pressureScarce             // it has used half of its headroom
	pressureExhausted          // it also rejects the steps of admitted tasks
	pressureDamaged            // its store is damaged, so it fails reads
)

// SetDamaged records whether this node's store is damaged. The balancer moves leaderships away from such a node.
func (n *Members) SetDamaged(damaged bool) { n.damaged.Store(damaged) }

func (n *Members) pressure() pressure {
	space, memoryEighths := n.Store.Space(), int64(0)
	if budget := n.Cfg.TaskMemoryBytes; budget > 0 {
		memoryEighths = 8 * n.LiveBytes() / budget
	}
	switch {
	case n.damaged.Load():
		return pressureDamaged
	case space.Level >= raftstore.SpaceExhausted || memoryEighths >= 16:
		return pressureExhausted
	case space.Level >= raftstore.SpaceScarce || memoryEighths >= 12:
		return pressureScarce
	case space.Level >= raftstore.SpaceLow || memoryEighths >= 8:
		return pressureFull
	case space.RoomBytes < space.MarginBytes/4 || memoryEighths >= 7:
		return pressureNear
	}
	return pressureNone
}

func (n *Members) pressureHere(context.Context, struct{}) (pressure, error) { return n.pressure(), nil }

// unpressed returns the preferred nodes whose pressure is no worse than that of a majority of the voters. The leader
// may be one grade worse, so that nodes that fill up together do not pass the leadership around.
func (n *Members) unpressed(voters, preferred []uint64) []uint64 {
	grades := route.Poll(n.Router, voters, route.MethodPressure, n.pressureHere)
	preferred = slices.DeleteFunc(slices.Clone(preferred), func(id uint64) bool { return grades[id] == pressureDamaged })
	if len(grades) <= len(voters)/2 {
		return preferred
	}
	majority := slices.Sorted(maps.Values(grades))[len(voters)/2]
	// A node of an earlier release does not respond, and would hand the leadership straight back.
	mixed := slices.ContainsFunc(voters, func(id uint64) bool {
		_, known := grades[id]
		return !known && n.Peers.Up(id)
	})
	return slices.DeleteFunc(preferred, func(id uint64) bool {
		if id == n.ID.RaftID {
			return grades[id] > majority+1 && !mixed
		}
		return grades[id] > majority
	})
}
