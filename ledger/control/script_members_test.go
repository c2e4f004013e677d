package control

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

func (s *controlScript) memberCommand(name string, node shard.Node) shard.Command {
	switch name {
	case "placement-init":
		c := &PlacementInit{}
		for _, m := range s.List("members") {
			c.Members = append(c.Members, must(strconv.ParseUint(m, 10, 64)))
		}
		return c
	case "admit":
		return &NodeAdmit{NodeID: node.NodeID, PeerAddr: node.PeerAddr, By: s.Text("by", "")}
	case "uninvite":
		return &NodeUninvite{NodeID: node.NodeID, By: s.Text("by", "")}
	case "join":
		return (*NodeJoin)(&node)
	case "node-state":
		state := slices.Index(memberStateNames, s.Text("state", ""))
		return &NodeState{RaftID: node.RaftID, State: MemberState(max(state, 0)), By: s.Text("by", "")}
	}
	return &NodeRetire{RaftID: node.RaftID}
}

func (s *controlScript) printMembers(b *strings.Builder) {
	for _, m := range s.control.Members() {
		fmt.Fprintf(b, "%d %s %s\n", m.RaftID, m.NodeID, m.State)
	}
	for _, v := range s.control.Invites() {
		fmt.Fprintf(b, "admitted: %s peer=%s\n", v.NodeID, v.PeerAddr)
	}
	for _, v := range s.control.Retired() {
		fmt.Fprintf(b, "retired: %s raft=%d\n", v.NodeID, v.RaftID)
	}
	for _, p := range s.control.Placements() {
		fmt.Fprintf(b, "shard %d epoch %d voters %v learners %v\n", p.Shard, p.Epoch, p.Voters, p.Learners)
	}
}
