package control

import (
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

// TestRestoredControl checks that a restore permanently replaces the old nodes and keeps the
// agents.
func TestRestoredControl(t *testing.T) {
	c := NewControl(ledgertest.NewMemCold(), func([]byte) {})
	if err := c.Restore(nil); err != nil {
		t.Fatal(err)
	}
	apply := func(x shard.Command) shard.Outcome {
		o, _ := c.Apply(shard.At{Index: 1}, x.Append(nil), nil)
		return o
	}
	apply(&ClusterInit{ClusterID: [16]byte{2}, Name: "q", Shards: 2, Members: []shard.Node{{RaftID: 1, NodeID: "a"}, {RaftID: 2, NodeID: "b"}}})
	apply(&AgentRegister{ID: "w", Capabilities: []CapabilitySpec{{Action: "vet", Target: "go"}}})
	x := &shard.ClusterRestored{ClusterID: [16]byte{1}, From: [16]byte{2}, Name: "q", Shards: 2, Members: []shard.Node{{RaftID: 2, NodeID: "a"}}, EpochFloor: 100, Source: "backup"}
	if o := apply(x); o.Code != shard.Invalid {
		t.Errorf("an old raft ID was reused: %+v", o)
	}
	x.Members[0].RaftID = 9
	if o := apply(x); o.Code != shard.OK {
		t.Fatal(o)
	}
	if n := c.Nodes(); len(n) != 1 || n[0] != x.Members[0] || len(c.Removed()) != 2 || c.Cluster().ID != x.ClusterID {
		t.Errorf("nodes %+v, removed %v, cluster %+v", n, c.Removed(), c.Cluster())
	}
	if up := NodeUp(shard.Node{RaftID: 1, NodeID: "a"}); apply(&up).Code != shard.NodeRemoved {
		t.Error("a node of the old cluster was admitted")
	}
	if _, ok := c.Agent("w"); !ok {
		t.Error("the agents are gone")
	}
}
