package control

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// TestTwoDeadNodesLeave removes node 1, kills node 4 after half of node 1's replicas have moved to
// it, and then kills node 1. No shard lost its majority, so both nodes must be removable in either
// order. As in a real cluster, a voter is dropped only after all planned replicas are in place.
func TestTwoDeadNodesLeave(t *testing.T) {
	for _, order := range [][]uint64{{1, 4}, {4, 1}} {
		c, index := NewControl(ledgertest.NewMemCold(), func([]byte) {}), uint64(0)
		do := func(x shard.Command) {
			t.Helper()
			index++
			if o, _ := c.Apply(shard.At{Index: index}, x.Append(nil), nil); o.Code != shard.OK {
				t.Fatalf("%T: %v %s", x, o.Code, o.Detail)
			}
		}
		do(&ClusterInit{Name: "q", Shards: 7, Members: []shard.Node{{RaftID: 1, NodeID: "n1"}, {RaftID: 2, NodeID: "n2"}, {RaftID: 3, NodeID: "n3"}}})
		do(&PlacementInit{Members: []uint64{1, 2, 3}})
		have := make([][]uint64, 7)
		for shard := range have {
			have[shard] = []uint64{1, 2, 3}
		}
		do(&NodeAdmit{NodeID: "n4"})
		do(&NodeJoin{RaftID: 4, NodeID: "n4"})
		do(&NodeState{RaftID: 4, State: MemberActive})
		do(&NodeState{RaftID: 1, State: MemberRemoving})
		for shard := 0; shard < len(have); shard += 2 {
			have[shard] = slices.Clone(c.Placements()[shard].Voters)
		}
		settle := func() {
			for shard, p := range c.Placements() {
				if !slices.ContainsFunc(p.Voters, func(id uint64) bool { return (id == 1 || id == 4) && !slices.Contains(have[shard], id) }) {
					have[shard] = slices.Clone(p.Voters)
				}
			}
		}
		do(&NodeState{RaftID: 1, State: MemberActive}) // so that either can be removed first
		settle()
		for _, id := range order {
			do(&NodeState{RaftID: id, State: MemberRemoving})
			settle()
		}
		for _, id := range order {
			for shard := range have {
				if slices.Contains(have[shard], id) {
					t.Errorf("order %d: shard %d still has %d: %d, placed %d", order, shard, id, have[shard], c.Placements()[shard].Voters)
				}
			}
			do(&NodeRetire{RaftID: id})
		}
	}
}
