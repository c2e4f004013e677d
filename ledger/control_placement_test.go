package ledger

import (
	"fmt"
	"slices"
	"testing"
)

// newMembersFixture returns a cluster with one task shard, whose members n1, n2… have the raft IDs 1, 2….
func newMembersFixture(t *testing.T, format uint8, nodes uint64) *controlFixture {
	f := newControlFixture(t, format)
	var ids []uint64
	for id := uint64(1); id <= nodes; id++ {
		f.want(OK, &NodeUp{RaftID: id, NodeID: fmt.Sprint("n", id)})
		ids = append(ids, id)
	}
	f.want(OK, &PlacementInit{Members: ids})
	return f
}

func (f *controlFixture) wantVoters(control, tasks int) {
	f.t.Helper()
	if p := f.Placements(); len(p[0].Voters) != control || len(p[1].Voters) != tasks {
		f.t.Fatalf("got %v, want %d and %d voters", p, control, tasks)
	}
}

func TestReplicationFactor(t *testing.T) {
	newMembersFixture(t, Format2, 5).want(UpgradeNotFinished, &ReplicationSet{Factor: 5})
	newMembersFixture(t, Format3, 4).want(LastMembers, &ReplicationSet{Factor: 5})

	f := newMembersFixture(t, Format3, 5)
	for _, factor := range []uint8{0, 1, 4, 7} {
		f.want(Invalid, &ReplicationSet{Factor: factor})
	}
	f.wantVoters(5, 3)
	f.want(OK, &ReplicationSet{Factor: 5, By: "ann"})
	if r := f.lastRecord(); r.Verb != VerbReplicationSet || r.Actor != "ann" || r.Detail != "replication factor 3 to 5" {
		t.Errorf("got %+v", r)
	}
	f.restart()
	f.wantVoters(5, 5)
	f.want(LastMembers, &NodeState{RaftID: 5, State: MemberDraining})
	f.want(LastMembers, &NodeState{RaftID: 5, State: MemberAway})
	f.want(OK, &NodeState{RaftID: 5, State: MemberRemoving})
	f.wantVoters(4, 4)
	f.want(OK, &ReplicationSet{Factor: 3})
	f.wantVoters(3, 3)
}

func TestForecastMatchesPlacement(t *testing.T) {
	for _, c := range []struct {
		nodes  uint64
		factor uint8
		tasks  int
		votes  bool
	}{{1, 3, 1, true}, {3, 3, 0, false}, {4, 3, 0, true}, {5, 5, 0, false}} {
		f := newMembersFixture(t, Format3, c.nodes)
		f.want(OK, &ReplicationSet{Factor: c.factor})
		f.want(OK, &NodeAdmit{NodeID: "new"})
		before := f.Digest()
		if tasks, votes := f.Forecast("new"); tasks != c.tasks || votes != c.votes || f.Digest() != before {
			t.Errorf("%+v: got %d, %v", c, tasks, votes)
		}
		f.want(OK, &NodeJoin{RaftID: 9, NodeID: "new"})
		f.want(OK, &NodeState{RaftID: 9, State: MemberActive})
		if p := f.Placements(); slices.Contains(p[0].Voters, 9) != c.votes || slices.Contains(p[1].Voters, 9) != (c.tasks == 1) {
			t.Errorf("%+v: placed %v", c, p)
		}
	}
}

func TestNodeReplace(t *testing.T) {
	f := newMembersFixture(t, Format3, 3)
	f.want(NotFound, &NodeReplace{Old: 1, Node: Node{RaftID: 9, NodeID: "n2"}})
	f.want(NodeIDTaken, &NodeReplace{Old: 2, Node: Node{RaftID: 3, NodeID: "n2"}})
	for range 2 {
		f.want(OK, &NodeReplace{Old: 2, Node: Node{RaftID: 9, NodeID: "n2"}})
	}
	f.restart()
	for _, p := range f.Placements() {
		if !slices.Equal(slices.Sorted(slices.Values(p.Voters)), []uint64{1, 3, 9}) {
			t.Errorf("got %v", &p)
		}
	}
	f.want(NotFound, &NodeReplace{Old: 2, Node: Node{RaftID: 10, NodeID: "n2"}}) // a competing replacement
	f.want(NodeRemoved, &NodeReplace{Old: 9, Node: Node{RaftID: 2, NodeID: "n2"}})
	f.want(NodeRemoved, &NodeJoin{RaftID: 2, NodeID: "n2"})

	f.want(OK, &NodeState{RaftID: 9, State: MemberRemoving})
	f.want(NodeRemoved, &NodeReplace{Old: 9, Node: Node{RaftID: 10, NodeID: "n2"}})
	f.want(OK, &NodeRetire{RaftID: 9})
	f.want(NodeRemoved, &NodeAdmit{NodeID: "n2"})
	f.want(Exists, &NodeReadmit{NodeID: "n1"})
	f.want(OK, &NodeReadmit{NodeID: "n2"})
	f.want(NodeRemoved, &NodeJoin{RaftID: 9, NodeID: "n2"})
	f.want(OK, &NodeJoin{RaftID: 10, NodeID: "n2"})
}

func TestFirstTokenIsCreatedOnce(t *testing.T) {
	first, other := &FirstTokenPut{Hash: [32]byte{1}, Name: "a", Role: "admin"}, &FirstTokenPut{Hash: [32]byte{2}, Name: "a", Role: "admin"}
	f := newControlFixture(t, Format3)
	f.want(OK, first)
	f.want(OK, &TokenRemove{Hash: first.Hash})
	f.restart()
	f.want(Exists, first)
	f.want(Exists, other)

	f = newControlFixture(t, Format3)
	f.want(OK, &TokenPut{Hash: [32]byte{3}, Name: "b", Roles: []string{"viewer"}})
	if o, _ := f.Apply(f.at, first.Append(nil), nil); o.Code != Exists || !f.FirstTokenDecided() || len(f.Tokens()) != 1 {
		t.Errorf("in a cluster with a token: %+v, %+v", o, f.Tokens())
	}
}

func fullReplicationCommands(node Node) []Command {
	return []Command{
		&ReplicationSet{Factor: 5, By: "bob"},
		&NodeReplace{Old: 1 << 40, Node: node},
		&NodeZone{RaftID: 1 << 40, Zone: "eu-1a"},
		&NodeReadmit{NodeID: "n4", PeerAddr: "127.0.0.1:7711", By: "bob"},
		&FirstTokenPut{Hash: [32]byte{1, 31: 2}, Name: "admin", Role: "admin", By: "n1"},
	}
}
