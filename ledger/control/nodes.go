package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Cluster is the cluster's identity. Name is empty until the cluster has formed.
type Cluster struct {
	ID     [16]byte
	Name   string
	Shards uint32
}

// Cluster returns the cluster's identity.
func (c *Control) Cluster() Cluster { return c.cluster }

// Nodes returns the registered nodes, sorted by raft ID.
func (c *Control) Nodes() []shard.Node {
	return convertRows(c.nodes.rows, func(n *nodeRow) shard.Node { return shard.Node(*n) })
}

// Removed returns the raft IDs of removed nodes, in ascending order.
func (c *Control) Removed() []uint64 {
	var ids []uint64
	for _, x := range c.removed.rows {
		ids = append(ids, x.id)
	}
	return ids
}

func (c *Control) node(raftID uint64) *shard.Node {
	return (*shard.Node)(c.nodes.get(raftName(raftID)))
}

func (c *Control) isRemoved(raftID uint64) bool { return c.removed.get(raftName(raftID)) != nil }

// ClusterInit records the cluster that the bootstrap nodes agreed on.
type ClusterInit struct {
	ClusterID [16]byte
	Name      string
	Shards    uint32
	Members   []shard.Node
}

// NodeUp records a node's current addresses. A node ID belongs to the first raft ID that registers
// it.
type NodeUp struct {
	RaftID                        uint64
	NodeID                        string
	PeerAddr, APIAddr, GossipAddr string
	Version                       string
}

// NodeRemove deletes a node from the registry. Its raft ID can never be reused, but its node ID
// can.
type NodeRemove struct {
	RaftID uint64
	By     string
}

func (c *Control) clusterInit(x *ClusterInit) shard.Outcome {
	switch {
	case x.Name == "" || len(x.Name) > wire.MaxNameBytes || x.Shards < 2 || len(x.Members) > wire.MaxMembers:
		return invalidf("a cluster requires a name of 1 to %d bytes, at least 2 shards and at most %d members", wire.MaxNameBytes, wire.MaxMembers)
	case c.cluster.Name != "" && c.cluster.ID == x.ClusterID && c.cluster.Name == x.Name && c.cluster.Shards == x.Shards:
		return shard.Outcome{Replayed: true}
	case c.cluster.Name != "":
		return shard.Outcome{Code: shard.Exists, Detail: fmt.Sprintf("the cluster is already initialized as %s, with ID %x and %d shards", c.cluster.Name, c.cluster.ID, c.cluster.Shards)}
	}
	for i := range x.Members {
		if detail := shard.NodeProblem(&x.Members[i]); detail != "" {
			return invalid(detail)
		}
	}
	c.cluster = Cluster{ID: x.ClusterID, Name: x.Name, Shards: x.Shards}
	c.touch(rowCluster, "")
	for i := range x.Members {
		m := &x.Members[i]
		if c.node(m.RaftID) == nil && c.checkNodeID(m) == shard.OK { // an earlier NodeUp has newer addresses
			c.nodes.put((*nodeRow)(m))
		}
	}
	c.record(shard.Record{Verb: shard.VerbClusterInit, Detail: fmt.Sprintf("%s %x, %d shards, %d members", x.Name, x.ClusterID, x.Shards, len(x.Members))})
	return shard.Outcome{}
}

// checkNodeID checks that n's raft ID may use n's node ID. The two are bound on first use, until the
// node is removed.
func (c *Control) checkNodeID(n *shard.Node) shard.Code {
	if c.isRemoved(n.RaftID) {
		return shard.NodeRemoved
	}
	for _, o := range c.nodes.rows {
		if (o.NodeID == n.NodeID) != (o.RaftID == n.RaftID) {
			return shard.NodeIDTaken
		}
	}
	return shard.OK
}

func (c *Control) nodeUp(x *NodeUp) shard.Outcome {
	n := (*shard.Node)(x)
	if detail := shard.NodeProblem(n); detail != "" {
		return invalid(detail)
	}
	if _, ok := c.Member(n.RaftID); len(c.members.rows) > 0 && !ok && !c.isRemoved(n.RaftID) {
		return c.rejectAndRecord(shard.VerbNodeUp, n.NodeID, "", shard.NotAdmitted, "raft ID %016x is no member of the cluster", n.RaftID)
	}
	if code := c.checkNodeID(n); code != shard.OK {
		c.record(shard.Record{Verb: shard.VerbRefused, Actor: n.NodeID, Code: code, Detail: fmt.Sprintf("%s of raft ID %016x", shard.VerbNodeUp, n.RaftID)})
		if code == shard.NodeRemoved {
			return shard.Outcome{Code: code, Detail: fmt.Sprintf("raft ID %016x was removed from the cluster and cannot rejoin; start a new node with an empty data directory", n.RaftID)}
		}
		return shard.Outcome{Code: code, Detail: c.takenBy(n)}
	}
	if old := c.node(n.RaftID); old != nil && *old == *n {
		return shard.Outcome{Replayed: true}
	}
	c.nodes.put((*nodeRow)(n))
	c.record(shard.Record{Verb: shard.VerbNodeUp, Actor: n.NodeID, Detail: wire.Cut(fmt.Sprintf("raft ID %016x, peer %s, api %s, gossip %s, version %s",
		n.RaftID, n.PeerAddr, n.APIAddr, n.GossipAddr, n.Version), wire.MaxDetailBytes)})
	return shard.Outcome{}
}

func (c *Control) takenBy(n *shard.Node) string {
	if old := c.node(n.RaftID); old != nil {
		return fmt.Sprintf("raft ID %016x belongs to node ID %s", n.RaftID, old.NodeID)
	}
	return fmt.Sprintf("node ID %s belongs to raft ID %016x", n.NodeID, c.nodeNamed(n.NodeID).RaftID)
}

// nodeNamed returns the node with the given node ID, or nil.
func (c *Control) nodeNamed(nodeID string) *shard.Node {
	if i := slices.IndexFunc(c.nodes.rows, func(n *nodeRow) bool { return n.NodeID == nodeID }); i >= 0 {
		return (*shard.Node)(c.nodes.rows[i])
	}
	return nil
}

// removeNode permanently removes a raft ID.
func (c *Control) removeNode(raftID uint64) {
	c.nodes.remove(raftName(raftID))
	c.removed.put(&removedID{raftID})
}

func (c *Control) nodeRemove(x *NodeRemove) shard.Outcome {
	if len(x.By) > wire.MaxNameBytes {
		return invalidf("the caller name exceeds %d bytes", wire.MaxNameBytes)
	}
	if len(c.members.rows) > 0 {
		return invalid("a member's replicas must move before it is removed; use `quorate node remove`")
	}
	n := c.node(x.RaftID)
	switch {
	case c.isRemoved(x.RaftID):
		return shard.Outcome{Replayed: true}
	case n == nil:
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("there is no node with raft ID %016x", x.RaftID)}
	}
	c.removeNode(x.RaftID)
	c.record(shard.Record{Verb: shard.VerbNodeRemove, Actor: x.By, Detail: fmt.Sprintf("node %s, raft ID %016x", n.NodeID, x.RaftID)})
	return shard.Outcome{}
}

// NodeKey registers the public key that verifies a node's audit checkpoints, in signed-note form:
// name+id+key. A node may register several keys over time. The ledger keeps all of them so that old
// checkpoints stay verifiable.
type NodeKey struct {
	RaftID uint64
	Key    string
}

// Key is a public key that verifies audit checkpoints.
type Key struct {
	RaftID        uint64
	Key           string
	EnteredMillis int64
}

const (
	maxKeyTextBytes = 256
	maxNodeKeys     = 4 << 10 // enough to replace seven nodes every month for 48 years
)

// Keys returns the keys of all nodes, including removed nodes, sorted by key text.
func (c *Control) Keys() []Key { return c.keys.values() }

func (c *Control) nodeKey(x *NodeKey) shard.Outcome {
	if x.RaftID == 0 || len(x.Key) > maxKeyTextBytes || strings.Count(x.Key, "+") < 2 || strings.ContainsAny(x.Key, " \n") {
		return invalidf("an audit key requires a raft ID and the form name+id+key, in at most %d bytes", maxKeyTextBytes)
	}
	node := c.node(x.RaftID)
	old, have := c.keys.value(x.Key)
	switch {
	case have && old.RaftID == x.RaftID:
		return shard.Outcome{Replayed: true}
	case have:
		return shard.Outcome{Code: shard.Exists, Detail: fmt.Sprintf("the key belongs to raft ID %016x", old.RaftID)}
	case node == nil:
		return shard.Outcome{Code: shard.NotFound, Detail: fmt.Sprintf("there is no node with raft ID %016x", x.RaftID)}
	case c.keys.full():
		return invalidf("the limit of %d audit keys is reached", maxNodeKeys)
	}
	c.keys.put(&Key{RaftID: x.RaftID, Key: x.Key, EnteredMillis: c.now})
	c.record(shard.Record{Verb: shard.VerbNodeKey, Actor: node.NodeID, Detail: x.Key})
	return shard.Outcome{}
}

func (k *Key) key() string { return k.Key }

func (k *Key) append(dst []byte) []byte {
	return wire.AppendInt(wire.AppendString(wire.AppendUint(dst, k.RaftID), k.Key), k.EnteredMillis)
}

func (k *Key) read(r *wire.Reader) { k.RaftID, k.Key, k.EnteredMillis = r.Uint(), r.Str(), r.Int() }

// nodeRow stores a Node.
type nodeRow shard.Node

func (n *nodeRow) append(dst []byte) []byte {
	dst = wire.AppendUint(dst, n.RaftID)
	dst = wire.AppendString(dst, n.NodeID)
	dst = wire.AppendString(dst, n.PeerAddr)
	dst = wire.AppendString(dst, n.APIAddr)
	dst = wire.AppendString(dst, n.GossipAddr)
	return wire.AppendString(dst, n.Version)
}

func (n *nodeRow) read(r *wire.Reader) {
	n.RaftID, n.NodeID = r.Uint(), r.Str()
	n.PeerAddr, n.APIAddr, n.GossipAddr, n.Version = r.Str(), r.Str(), r.Str(), r.Str()
}
