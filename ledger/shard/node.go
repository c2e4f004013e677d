package shard

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/wire"
)

// Node is the control shard's record of a cluster node.
type Node struct {
	RaftID                        uint64
	NodeID                        string
	PeerAddr, APIAddr, GossipAddr string
	Version                       string
}

// NodeProblem returns the reason why a node is invalid, or "".
func NodeProblem(n *Node) string {
	switch {
	case n.RaftID == 0 || n.NodeID == "":
		return "a node needs a raft ID and a node ID"
	case max(len(n.NodeID), len(n.PeerAddr), len(n.APIAddr), len(n.GossipAddr), len(n.Version)) > wire.MaxNameBytes:
		return fmt.Sprintf("a node's ID, addresses and version must not exceed %d bytes each", wire.MaxNameBytes)
	}
	return ""
}
