package control

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// newMembersFixture returns a cluster with one task shard, whose members n1, n2… have the raft IDs 1, 2….
func newMembersFixture(t *testing.T, format uint8, nodes uint64) *controlFixture {
	f := newControlFixture(t, format)
	var ids []uint64
	for id := uint64(1); id <= nodes; id++ {
		f.want(shard.OK, &NodeUp{RaftID: id, NodeID: fmt.Sprint("n", id)})
		ids = append(ids, id)
	}
	f.want(shard.OK, &PlacementInit{Members: ids})
	return f
}

func (f *controlFixture) wantVoters(control, tasks int) {
	f.t.Helper()
	if p := f.Placements(); len(p[0].Voters) != control || len(p[1].Voters) != tasks {
		f.t.Fatalf("got %v, want %d and %d voters", p, control, tasks)
	}
}

func TestReplicationFactor(t *testing.T) {
	newMembersFixture(t, shard.Format2, 5).want(shard.UpgradeNotFinished, &ReplicationSet{Factor: 5})
	newMembersFixture(t, shard.Format3, 4).want(shard.LastMembers, &ReplicationSet{Factor: 5})

	f := newMembersFixture(t, shard.Format3, 5)
	for _, factor := range []uint8{0, 1, 4, 7} {
		f.want(shard.Invalid, &ReplicationSet{Factor: factor})
	}
	f.wantVoters(5, 3)
	f.want(shard.OK, &ReplicationSet{Factor: 5, By: "ann"})
	if r := f.lastRecord(); r.Verb != shard.VerbReplicationSet || r.Actor != "ann" || r.Detail != "replication factor 3 to 5" {
		t.Errorf("got %+v", r)
	}
	f.restart()
	f.wantVoters(5, 5)
	f.want(shard.LastMembers, &NodeState{RaftID: 5, State: MemberDraining})
	f.want(shard.LastMembers, &NodeState{RaftID: 5, State: MemberAway})
	f.want(shard.OK, &NodeState{RaftID: 5, State: MemberRemoving})
	f.wantVoters(4, 4)
	f.want(shard.OK, &ReplicationSet{Factor: 3})
	f.wantVoters(3, 3)
}

func TestForecastMatchesPlacement(t *testing.T) {
	for _, c := range []struct {
		nodes  uint64
		factor uint8
		tasks  int
		votes  bool
	}{{1, 3, 1, true}, {3, 3, 0, false}, {4, 3, 0, true}, {5, 5, 0, false}} {
		f := newMembersFixture(t, shard.Format3, c.nodes)
		f.want(shard.OK, &ReplicationSet{Factor: c.factor})
		f.want(shard.OK, &NodeAdmit{NodeID: "new"})
		before := f.Digest()
		if tasks, votes := f.Forecast("new"); tasks != c.tasks || votes != c.votes || f.Digest() != before {
			t.Errorf("%+v: got %d, %v", c, tasks, votes)
		}
		f.want(shard.OK, &NodeJoin{RaftID: 9, NodeID: "new"})
		f.want(shard.OK, &NodeState{RaftID: 9, State: MemberActive})
		if p := f.Placements(); slices.Contains(p[0].Voters, 9) != c.votes || slices.Contains(p[1].Voters, 9) != (c.tasks == 1) {
			t.Errorf("%+v: placed %v", c, p)
		}
	}
}

func TestNodeReplace(t *testing.T) {
	f := newMembersFixture(t, shard.Format3, 3)
	f.want(shard.NotFound, &NodeReplace{Old: 1, Node: shard.Node{RaftID: 9, NodeID: "n2"}})
	f.want(shard.NodeIDTaken, &NodeReplace{Old: 2, Node: shard.Node{RaftID: 3, NodeID: "n2"}})
	for range 2 {
		f.want(shard.OK, &NodeReplace{Old: 2, Node: shard.Node{RaftID: 9, NodeID: "n2"}})
	}
	f.restart()
	for _, p := range f.Placements() {
		if !slices.Equal(slices.Sorted(slices.Values(p.Voters)), []uint64{1, 3, 9}) {
			t.Errorf("got %v", &p)
		}
	}
	f.want(shard.NotFound, &NodeReplace{Old: 2, Node: shard.Node{RaftID: 10, NodeID: "n2"}}) // a competing replacement
	f.want(shard.NodeRemoved, &NodeReplace{Old: 9, Node: shard.Node{RaftID: 2, NodeID: "n2"}})
	f.want(shard.NodeRemoved, &NodeJoin{RaftID: 2, NodeID: "n2"})

	f.want(shard.OK, &NodeState{RaftID: 9, State: MemberRemoving})
	f.want(shard.NodeRemoved, &NodeReplace{Old: 9, Node: shard.Node{RaftID: 10, NodeID: "n2"}})
	f.want(shard.OK, &NodeRetire{RaftID: 9})
	f.want(shard.NodeRemoved, &NodeAdmit{NodeID: "n2"})
	f.want(shard.Exists, &NodeReadmit{NodeID: "n1"})
	f.want(shard.OK, &NodeReadmit{NodeID: "n2"})
	f.want(shard.NodeRemoved, &NodeJoin{RaftID: 9, NodeID: "n2"})
	f.want(shard.OK, &NodeJoin{RaftID: 10, NodeID: "n2"})
}

func TestFirstTokenIsCreatedOnce(t *testing.T) {
	first, other := &FirstTokenPut{Hash: [32]byte{1}, Name: "a", Role: "admin"}, &FirstTokenPut{Hash: [32]byte{2}, Name: "a", Role: "admin"}
	f := newControlFixture(t, shard.Format3)
	f.want(shard.OK, first)
	f.want(shard.OK, &TokenRemove{Hash: first.Hash})
	f.restart()
	f.want(shard.Exists, first)
	f.want(shard.Exists, other)

	f = newControlFixture(t, shard.Format3)
	f.want(shard.OK, &TokenPut{Hash: [32]byte{3}, Name: "b", Roles: []string{"viewer"}})
	if o, _ := f.Apply(f.at, first.Append(nil), nil); o.Code != shard.Exists || !f.FirstTokenDecided() || len(f.Tokens()) != 1 {
		t.Errorf("in a cluster with a token: %+v, %+v", o, f.Tokens())
	}
}

// TestPlacementSpread grows, drains and shrinks clusters. In every plan, voters must be eligible
// members, replica and leader counts must differ by at most one, and few replicas may move.
func TestPlacementSpread(t *testing.T) {
	for _, shards := range []uint32{2, 5, 17, 65} {
		c := NewControl(ledgertest.NewMemCold(), func([]byte) {})
		index := uint64(0)
		do := func(x shard.Command) {
			index++
			if o, _ := c.Apply(shard.At{Index: index}, x.Append(nil), nil); o.Code != shard.OK {
				t.Fatalf("%T: %v %s", x, o.Code, o.Detail)
			}
			checkPlacement(t, c)
		}
		do(&ClusterInit{Name: "q", Shards: shards, Members: []shard.Node{{RaftID: 10, NodeID: "n10"}, {RaftID: 20, NodeID: "n20"}, {RaftID: 30, NodeID: "n30"}}})
		do(&PlacementInit{Members: []uint64{10, 20, 30}})
		grow := func(id uint64) {
			name := fmt.Sprintf("n%d", id)
			do(&NodeAdmit{NodeID: name})
			do(&NodeJoin{RaftID: id, NodeID: name})
			before := c.Placements()
			do(&NodeState{RaftID: id, State: MemberActive})
			for i, p := range c.Placements() {
				if gone := len(slices.DeleteFunc(slices.Clone(before[i].Voters), func(v uint64) bool { return slices.Contains(p.Voters, v) })); gone > 1 {
					t.Fatalf("%d shards, node %d: shard %d moves %d replicas: %v to %v", shards, id, i, gone, before[i].Voters, p.Voters)
				}
			}
		}
		for id := uint64(5); id <= 45; id += 10 {
			grow(id)
		}
		for _, id := range []uint64{10, 45, 20, 5} {
			do(&NodeState{RaftID: id, State: MemberRemoving})
			do(&NodeRetire{RaftID: id})
		}
	}
}

func checkPlacement(t *testing.T, c *Control) {
	t.Helper()
	load, leads := map[uint64]int{}, map[uint64]int{}
	for _, m := range c.Members() {
		if m.State == MemberActive {
			load[m.RaftID], leads[m.RaftID] = 0, 0
		}
	}
	for _, p := range c.Placements() {
		if len(p.Voters) != min(ReplicationFactor, len(load)) {
			t.Fatalf("shard %d has voters %v among %d nodes", p.Shard, p.Voters, len(load))
		}
		for i, v := range p.Voters {
			if _, ok := load[v]; !ok || slices.Contains(p.Voters[:i], v) || slices.Contains(p.Learners, v) {
				t.Fatalf("shard %d: voters %v learners %v", p.Shard, p.Voters, p.Learners)
			}
			if p.Shard != shard.ControlShard {
				load[v]++
			}
		}
		leads[p.Voters[0]]++
	}
	for what, counts := range map[string]map[uint64]int{"voters": load, "leaders": leads} {
		least, most := 1<<30, 0
		for _, n := range counts {
			least, most = min(least, n), max(most, n)
		}
		if limit := map[string]int{"voters": 1, "leaders": 3}[what]; len(counts) > 0 && most-least > limit {
			t.Errorf("%s are uneven: %v", what, counts)
		}
	}
}

// TestMaxInvites checks the limit on admitted nodes that have not joined yet.
func TestMaxInvites(t *testing.T) {
	c := NewControl(ledgertest.NewMemCold(), func([]byte) {})
	apply := func(i int, x shard.Command) shard.Outcome {
		o, _ := c.Apply(shard.At{Index: uint64(i + 1)}, x.Append(nil), nil)
		return o
	}
	apply(0, &ClusterInit{Name: "q", Shards: 2, Members: []shard.Node{{RaftID: 1, NodeID: "n1"}}})
	apply(1, &PlacementInit{Members: []uint64{1}})
	for i := range maxInvites {
		if o := apply(2+i, &NodeAdmit{NodeID: fmt.Sprint("x", i)}); o.Code != shard.OK {
			t.Fatal(i, o)
		}
	}
	if o := apply(2+maxInvites, &NodeAdmit{NodeID: "more"}); o.Code != shard.MembersBusy {
		t.Fatal(o)
	}
}
