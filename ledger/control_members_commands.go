package ledger

// Membership commands use kinds 70 to 89.
const (
	kindPlacementInit kind = iota + 70
	kindNodeAdmit
	kindNodeJoin
	kindNodeState
	kindNodeRetire
	kindNodeUninvite
)

// PlacementInit makes the bootstrap nodes the first members and computes the initial shard
// placement. It precedes all other placement commands.
type PlacementInit struct{ Members []uint64 }

func (*PlacementInit) kind() kind { return kindPlacementInit }

// Append implements Command.
func (c *PlacementInit) Append(dst []byte) []byte {
	return appendRaftIDs(appendHead(dst, kindPlacementInit), c.Members)
}

func (c *PlacementInit) read(r *reader) { c.Members = readRaftIDs(r) }

func appendRaftIDs(dst []byte, ids []uint64) []byte {
	dst = appendUint(dst, uint64(len(ids)))
	for _, id := range ids {
		dst = appendUint(dst, id)
	}
	return dst
}

func readRaftIDs(r *reader) []uint64 {
	n := r.count(1)
	if n == 0 {
		return nil
	}
	ids := make([]uint64, n)
	for i := range ids {
		ids[i] = r.uint()
	}
	return ids
}

// NodeAdmit allows a new node with the given node ID to join.
type NodeAdmit struct {
	NodeID   string
	PeerAddr string // required peer address; empty: any
	By       string
}

func (*NodeAdmit) kind() kind { return kindNodeAdmit }

// Append implements Command.
func (c *NodeAdmit) Append(dst []byte) []byte {
	return appendString(appendString(appendString(appendHead(dst, kindNodeAdmit), c.NodeID), c.PeerAddr), c.By)
}

func (c *NodeAdmit) read(r *reader) { c.NodeID, c.PeerAddr, c.By = r.string(), r.string(), r.string() }

// NodeUninvite cancels an unused NodeAdmit.
type NodeUninvite struct{ NodeID, By string }

func (*NodeUninvite) kind() kind { return kindNodeUninvite }

// Append implements Command.
func (c *NodeUninvite) Append(dst []byte) []byte {
	return appendString(appendString(appendHead(dst, kindNodeUninvite), c.NodeID), c.By)
}

func (c *NodeUninvite) read(r *reader) { c.NodeID, c.By = r.string(), r.string() }

// NodeJoin makes an admitted node a member and binds its raft ID to its node ID. The node becomes a
// learner of the control shard.
type NodeJoin Node

func (*NodeJoin) kind() kind { return kindNodeJoin }

// Append implements Command.
func (c *NodeJoin) Append(dst []byte) []byte {
	return (*Node)(c).append(appendHead(dst, kindNodeJoin))
}

func (c *NodeJoin) read(r *reader) { (*Node)(c).read(r) }

// NodeState changes a member's state. [Control] validates the transition.
type NodeState struct {
	RaftID uint64
	State  MemberState
	By     string
}

func (*NodeState) kind() kind { return kindNodeState }

// Append implements Command.
func (c *NodeState) Append(dst []byte) []byte {
	dst = appendUint(appendHead(dst, kindNodeState), c.RaftID)
	return appendString(append(dst, uint8(c.State)), c.By)
}

func (c *NodeState) read(r *reader) {
	c.RaftID, c.State, c.By = r.uint(), MemberState(r.u8()), r.string()
}

// NodeRetire completes a removal once the node holds no replicas. Its raft ID can never be reused,
// and its node ID only after a [NodeReadmit].
type NodeRetire struct{ RaftID uint64 }

func (*NodeRetire) kind() kind { return kindNodeRetire }

// Append implements Command.
func (c *NodeRetire) Append(dst []byte) []byte {
	return appendUint(appendHead(dst, kindNodeRetire), c.RaftID)
}

func (c *NodeRetire) read(r *reader) { c.RaftID = r.uint() }
