package ledger

import (
	"fmt"
	"slices"
	"strings"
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
func (c *Control) Nodes() []Node { return c.nodes.values() }

// Removed returns the raft IDs of removed nodes, in ascending order.
func (c *Control) Removed() []uint64 {
	var ids []uint64
	for _, x := range c.removed.rows {
		ids = append(ids, x.id)
	}
	return ids
}

func (c *Control) node(raftID uint64) *Node { return c.nodes.get(raftName(raftID)) }

func (c *Control) isRemoved(raftID uint64) bool { return c.removed.get(raftName(raftID)) != nil }

// Node is the control shard's record of a cluster node.
type Node struct {
	RaftID                        uint64
	NodeID                        string
	PeerAddr, APIAddr, GossipAddr string
	Version                       string
}

func (n *Node) append(dst []byte) []byte {
	dst = appendUint(dst, n.RaftID)
	dst = appendString(dst, n.NodeID)
	dst = appendString(dst, n.PeerAddr)
	dst = appendString(dst, n.APIAddr)
	dst = appendString(dst, n.GossipAddr)
	return appendString(dst, n.Version)
}

func (n *Node) read(r *reader) {
	n.RaftID, n.NodeID = r.uint(), r.string()
	n.PeerAddr, n.APIAddr, n.GossipAddr, n.Version = r.string(), r.string(), r.string(), r.string()
}

const minNodeBytes = 6

// ClusterInit records the cluster that the bootstrap nodes agreed on.
type ClusterInit struct {
	ClusterID [16]byte
	Name      string
	Shards    uint32
	Members   []Node
}

func (*ClusterInit) kind() kind { return kindClusterInit }

// Append implements Command.
func (c *ClusterInit) Append(dst []byte) []byte {
	dst = append(appendHead(dst, kindClusterInit), c.ClusterID[:]...)
	dst = appendString(dst, c.Name)
	dst = appendUint(dst, uint64(c.Shards))
	dst = appendUint(dst, uint64(len(c.Members)))
	for i := range c.Members {
		dst = c.Members[i].append(dst)
	}
	return dst
}

func (c *ClusterInit) read(r *reader) {
	r.fixed(c.ClusterID[:])
	c.Name, c.Shards = r.string(), r.uint32()
	n := r.count(minNodeBytes)
	if n > 0 {
		c.Members = make([]Node, n)
	}
	for i := range c.Members {
		c.Members[i].read(r)
	}
}

// NodeUp records a node's current addresses. A node ID belongs to the first raft ID that registers
// it.
type NodeUp struct {
	RaftID                        uint64
	NodeID                        string
	PeerAddr, APIAddr, GossipAddr string
	Version                       string
}

func (*NodeUp) kind() kind { return kindNodeUp }

// Append implements Command.
func (c *NodeUp) Append(dst []byte) []byte {
	return (*Node)(c).append(appendHead(dst, kindNodeUp))
}

func (c *NodeUp) read(r *reader) { (*Node)(c).read(r) }

// NodeRemove deletes a node from the registry. Its raft ID can never be reused, but its node ID
// can.
type NodeRemove struct {
	RaftID uint64
	By     string
}

func (*NodeRemove) kind() kind { return kindNodeRemove }

// Append implements Command.
func (c *NodeRemove) Append(dst []byte) []byte {
	return appendString(appendUint(appendHead(dst, kindNodeRemove), c.RaftID), c.By)
}

func (c *NodeRemove) read(r *reader) { c.RaftID, c.By = r.uint(), r.string() }

func (c *Control) clusterInit(x *ClusterInit) Outcome {
	switch {
	case x.Name == "" || len(x.Name) > maxNameBytes || x.Shards < 2 || len(x.Members) > maxMembers:
		return invalidf("a cluster requires a name of 1 to %d bytes, at least 2 shards and at most %d members", maxNameBytes, maxMembers)
	case c.cluster.Name != "" && c.cluster.ID == x.ClusterID && c.cluster.Name == x.Name && c.cluster.Shards == x.Shards:
		return Outcome{Replayed: true}
	case c.cluster.Name != "":
		return Outcome{Code: Exists, Detail: fmt.Sprintf("the cluster is already initialized as %s, with ID %x and %d shards", c.cluster.Name, c.cluster.ID, c.cluster.Shards)}
	}
	for i := range x.Members {
		if detail := badNode(&x.Members[i]); detail != "" {
			return invalid(detail)
		}
	}
	c.cluster = Cluster{ID: x.ClusterID, Name: x.Name, Shards: x.Shards}
	c.touch(rowCluster, "")
	for i := range x.Members {
		m := &x.Members[i]
		if c.node(m.RaftID) == nil && c.checkNodeID(m) == OK { // an earlier NodeUp has newer addresses
			c.nodes.put(m)
		}
	}
	c.record(Record{Verb: VerbClusterInit, Detail: fmt.Sprintf("%s %x, %d shards, %d members", x.Name, x.ClusterID, x.Shards, len(x.Members))})
	return Outcome{}
}

func badNode(n *Node) string {
	switch {
	case n.RaftID == 0 || n.NodeID == "":
		return "a node needs a raft ID and a node ID"
	case max(len(n.NodeID), len(n.PeerAddr), len(n.APIAddr), len(n.GossipAddr), len(n.Version)) > maxNameBytes:
		return fmt.Sprintf("a node's ID, addresses and version must not exceed %d bytes each", maxNameBytes)
	}
	return ""
}

// checkNodeID checks that n's raft ID may use n's node ID. The two are bound on first use, until the
// node is removed.
func (c *Control) checkNodeID(n *Node) Code {
	if c.isRemoved(n.RaftID) {
		return NodeRemoved
	}
	for _, o := range c.nodes.rows {
		if (o.NodeID == n.NodeID) != (o.RaftID == n.RaftID) {
			return NodeIDTaken
		}
	}
	return OK
}

func (c *Control) nodeUp(x *NodeUp) Outcome {
	n := (*Node)(x)
	if detail := badNode(n); detail != "" {
		return invalid(detail)
	}
	if _, ok := c.Member(n.RaftID); len(c.members.rows) > 0 && !ok && !c.isRemoved(n.RaftID) {
		return c.rejectAndRecord(VerbNodeUp, n.NodeID, "", NotAdmitted, "raft ID %016x is no member of the cluster", n.RaftID)
	}
	if code := c.checkNodeID(n); code != OK {
		c.record(Record{Verb: VerbRefused, Actor: n.NodeID, Code: code, Detail: fmt.Sprintf("%s of raft ID %016x", VerbNodeUp, n.RaftID)})
		if code == NodeRemoved {
			return Outcome{Code: code, Detail: fmt.Sprintf("raft ID %016x was removed from the cluster and cannot rejoin; start a new node with an empty data directory", n.RaftID)}
		}
		return Outcome{Code: code, Detail: c.takenBy(n)}
	}
	if old := c.node(n.RaftID); old != nil && *old == *n {
		return Outcome{Replayed: true}
	}
	c.nodes.put(n)
	c.record(Record{Verb: VerbNodeUp, Actor: n.NodeID, Detail: cut(fmt.Sprintf("raft ID %016x, peer %s, api %s, gossip %s, version %s",
		n.RaftID, n.PeerAddr, n.APIAddr, n.GossipAddr, n.Version), maxDetailBytes)})
	return Outcome{}
}

func (c *Control) takenBy(n *Node) string {
	if old := c.node(n.RaftID); old != nil {
		return fmt.Sprintf("raft ID %016x belongs to node ID %s", n.RaftID, old.NodeID)
	}
	return fmt.Sprintf("node ID %s belongs to raft ID %016x", n.NodeID, c.nodeNamed(n.NodeID).RaftID)
}

// nodeNamed returns the node with the given node ID, or nil.
func (c *Control) nodeNamed(nodeID string) *Node {
	if i := slices.IndexFunc(c.nodes.rows, func(n *Node) bool { return n.NodeID == nodeID }); i >= 0 {
		return c.nodes.rows[i]
	}
	return nil
}

// removeNode permanently removes a raft ID.
func (c *Control) removeNode(raftID uint64) {
	c.nodes.remove(raftName(raftID))
	c.removed.put(&removedID{raftID})
}

func (c *Control) nodeRemove(x *NodeRemove) Outcome {
	if len(x.By) > maxNameBytes {
		return invalidf("the caller name exceeds %d bytes", maxNameBytes)
	}
	if len(c.members.rows) > 0 {
		return invalid("a member's replicas must move before it is removed; use `quorate node remove`")
	}
	n := c.node(x.RaftID)
	switch {
	case c.isRemoved(x.RaftID):
		return Outcome{Replayed: true}
	case n == nil:
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("there is no node with raft ID %016x", x.RaftID)}
	}
	c.removeNode(x.RaftID)
	c.record(Record{Verb: VerbNodeRemove, Actor: x.By, Detail: fmt.Sprintf("node %s, raft ID %016x", n.NodeID, x.RaftID)})
	return Outcome{}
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

func (*NodeKey) kind() kind { return kindNodeKey }

// Append implements Command.
func (c *NodeKey) Append(dst []byte) []byte {
	return appendString(appendUint(appendHead(dst, kindNodeKey), c.RaftID), c.Key)
}

func (c *NodeKey) read(r *reader) { c.RaftID, c.Key = r.uint(), r.string() }

// Keys returns the keys of all nodes, including removed nodes, sorted by key text.
func (c *Control) Keys() []Key { return c.keys.values() }

func (c *Control) nodeKey(x *NodeKey) Outcome {
	if x.RaftID == 0 || len(x.Key) > maxKeyTextBytes || strings.Count(x.Key, "+") < 2 || strings.ContainsAny(x.Key, " \n") {
		return invalidf("an audit key requires a raft ID and the form name+id+key, in at most %d bytes", maxKeyTextBytes)
	}
	node := c.node(x.RaftID)
	old, have := c.keys.value(x.Key)
	switch {
	case have && old.RaftID == x.RaftID:
		return Outcome{Replayed: true}
	case have:
		return Outcome{Code: Exists, Detail: fmt.Sprintf("the key belongs to raft ID %016x", old.RaftID)}
	case node == nil:
		return Outcome{Code: NotFound, Detail: fmt.Sprintf("there is no node with raft ID %016x", x.RaftID)}
	case c.keys.full():
		return invalidf("the limit of %d audit keys is reached", maxNodeKeys)
	}
	c.keys.put(&Key{RaftID: x.RaftID, Key: x.Key, EnteredMillis: c.now})
	c.record(Record{Verb: VerbNodeKey, Actor: node.NodeID, Detail: x.Key})
	return Outcome{}
}

func (k *Key) key() string { return k.Key }

func (k *Key) append(dst []byte) []byte {
	return appendInt(appendString(appendUint(dst, k.RaftID), k.Key), k.EnteredMillis)
}

func (k *Key) read(r *reader) { k.RaftID, k.Key, k.EnteredMillis = r.uint(), r.string(), r.int() }
