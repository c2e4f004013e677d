package ledger

import (
	"fmt"
	"strings"
)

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
