package node

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// A restored replica lists the old cluster's nodes until the new cluster's first command is
// applied. They may still be running, and contacting them would lock out the new nodes with the
// same names.
func TestRestoredNodeKnowsOnlyItsOwnCluster(t *testing.T) {
	old, own := bootstrap.ID{1}, bootstrap.ID{2}
	n := &core{Router: &route.Router{Control: &route.ControlMachine{}}}
	n.Contacts.Store(&[]lease.NodeRef{})
	n.ID.ClusterID, n.ID.RaftID, n.ID.Voters = own, 12, []bootstrap.Voter{{RaftID: 11, NodeID: "n1", PeerAddr: "new:1"}, {RaftID: 12, NodeID: "n2"}}
	control := ledger.NewControl(nil, func([]byte) {})
	n.Control.Mu.Control = control
	whole := Node{}
	whole.core.Store(n)
	apply := func(cmds ...ledger.Command) {
		t.Helper()
		for _, cmd := range cmds {
			if o, _ := control.Apply(ledger.At{Index: 1}, cmd.Append(nil), nil); o.Code != ledger.OK {
				t.Fatalf("%T: %+v", cmd, o)
			}
		}
	}
	apply(&ledger.ClusterInit{ClusterID: old, Name: "q", Shards: 2, Members: []ledger.Node{{RaftID: 1, NodeID: "n1", PeerAddr: "old:1"}, {RaftID: 2, NodeID: "n2"}}},
		&ledger.NodeUp{RaftID: 1, NodeID: "n1", PeerAddr: "old:1", GossipAddr: "old:2"})
	if got := n.Others(); len(got) != 1 || got[0].RaftID != 11 || len(whole.knownGossip()) != 0 {
		t.Errorf("others %+v, gossip %v", got, whole.knownGossip())
	}
	apply(&ledger.ClusterRestored{ClusterID: own, From: old, Name: "q", Shards: 2, EpochFloor: 1, Source: "backup",
		Members: []ledger.Node{{RaftID: 11, NodeID: "n1", PeerAddr: "new:1"}, {RaftID: 12, NodeID: "n2", PeerAddr: "new:2"}}},
		&ledger.NodeUp{RaftID: 11, NodeID: "n1", PeerAddr: "new:1", GossipAddr: "new:3"})
	if got, known := n.Others(), whole.knownGossip(); len(got) != 1 || got[0].RaftID != 11 || !slices.Equal(known, []string{"new:3"}) {
		t.Errorf("restored: others %+v, gossip %v", got, known)
	}
}
