package route

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/address"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// replicas is a copy-on-write table of the task shards hosted on this node.
type replicas struct {
	mu sync.Mutex
	Of atomic.Pointer[map[uint32]TaskReplica]
}

// TaskReplica is a local task shard's state machine and lease table.
type TaskReplica struct {
	Machine    *TaskMachine
	LeaseTable *lease.Table
}

func newReplicas() *replicas {
	r := &replicas{}
	r.Of.Store(&map[uint32]TaskReplica{})
	return r
}

// Put adds a replica.
func (r *replicas) Put(shard uint32, x TaskReplica) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := maps.Clone(*r.Of.Load())
	next[shard] = x
	r.Of.Store(&next)
}

// Drop removes a replica.
func (r *replicas) Drop(shard uint32) {
	r.mu.Lock()
	next := maps.Clone(*r.Of.Load())
	m := next[shard].Machine
	delete(next, shard)
	r.Of.Store(&next)
	r.mu.Unlock()
	if m != nil {
		m.reloaded()
	}
}

// TaskShard returns a shard's state machine, or nil if there is no local replica.
func (n *Router) TaskShard(shard uint32) *TaskMachine { return (*n.Replicas.Of.Load())[shard].Machine }

// LeaseTable returns a shard's lease table, or nil if there is no local replica.
func (n *Router) LeaseTable(shard uint32) *lease.Table {
	return (*n.Replicas.Of.Load())[shard].LeaseTable
}

// Registry calls the function see with the control state, unless that state belongs to another cluster. That
// happens after a restore: until the replica applies its first command, it describes the old cluster, whose
// nodes may still be running.
func (n *Router) Registry(see func(*control.Control)) {
	n.Control.View(func(c *control.Control) {
		if id := c.Cluster().ID; id == n.ID.ClusterID || id == ([16]byte{}) {
			see(c)
		}
	})
}

// Members returns the cluster members according to the local control shard replica. Until that
// replica lists any, it returns the founding voters. Contacts complete a replica that is behind.
func (n *Router) Members() []lease.NodeRef {
	var out, newer []lease.NodeRef
	contacts, current := *n.Contacts.Load(), !n.ID.Joined
	n.Registry(func(c *control.Control) {
		for _, x := range c.Nodes() {
			if _, ok := c.Member(x.RaftID); ok {
				out = append(out, lease.NodeRef{RaftID: x.RaftID, NodeID: x.NodeID, PeerAddr: x.PeerAddr})
				current = current || x.RaftID == n.ID.RaftID
			}
		}
		for _, x := range contacts {
			if _, ok := c.Member(x.RaftID); !ok && !c.IsRemoved(x.RaftID) {
				newer = append(newer, x)
			}
		}
	})
	if !current && len(contacts) > 0 { // the replica has not reached this node's join, so its addresses may be old
		return slices.Clone(contacts)
	}
	if out == nil {
		for _, v := range n.ID.Voters {
			out = append(out, lease.NodeRef{RaftID: v.RaftID, NodeID: v.NodeID, PeerAddr: v.PeerAddr})
		}
	}
	for _, x := range newer {
		out = append(slices.DeleteFunc(out, func(y lease.NodeRef) bool { return y.NodeID == x.NodeID }), x)
	}
	return out
}

// Others returns all members except this node.
func (n *Router) Others() []lease.NodeRef {
	if n.sandbox != nil {
		return nil
	}
	return slices.DeleteFunc(n.Members(), func(x lease.NodeRef) bool { return x.RaftID == n.ID.RaftID })
}

// IsRemoved reports whether a node was permanently removed from the cluster.
func (n *Router) IsRemoved(raftID uint64) (gone bool) {
	n.Control.View(func(c *control.Control) { gone = c.IsRemoved(raftID) })
	return gone
}

// Serving reports whether this node knows enough cluster state to serve requests. A node that
// joined must first see its own membership in its control shard replica.
func (n *Router) Serving() bool {
	if !n.ID.Joined {
		return true
	}
	ok := false
	n.Control.View(func(c *control.Control) { _, ok = c.Member(n.ID.RaftID) })
	return ok
}

// Placement returns a shard's assigned nodes. ok is false until placement has run.
func (n *Router) Placement(shard uint32) (p control.Placement, ok bool) {
	n.Control.View(func(c *control.Control) {
		if all := c.Placements(); shard < uint32(len(all)) {
			p, ok = all[shard], true
		}
	})
	return p, ok
}

// Membership synchronization intervals.
const (
	PeersInterval = 500 * time.Millisecond // how often peer connections are reconciled with the members
	LeadsInterval = 2 * time.Second        // how often unchanged leadership is announced again on a LAN
)

// LedHere returns the shards led by this node and their terms.
func (n *Router) LedHere() map[uint32]uint64 {
	led := map[uint32]uint64{}
	for _, s := range n.Store.Status() {
		if s.Ready && s.Leader == n.ID.RaftID {
			led[s.Shard] = s.Term
		}
	}
	return led
}

// NotifyPeers sends a JSON notification to all peers. Disconnected peers miss it.
func (n *Router) NotifyPeers(kind uint8, notice any) {
	b := noticeOf(notice)
	for _, v := range n.Others() {
		_ = n.Peers.Notify(v.RaftID, kind, b)
	}
}

// NotifyPeer sends a JSON notification to one peer, if it is connected.
func (n *Router) NotifyPeer(peer uint64, kind uint8, notice any) {
	_ = n.Peers.Notify(peer, kind, noticeOf(notice))
}

func noticeOf(notice any) []byte {
	b, err := json.Marshal(notice)
	if err != nil {
		panic("node: marshal notification: " + err.Error()) // plain fields always marshal
	}
	return b
}

// handleLeaderships handles a peer's list of the shards it leads. The hint is ignored for a shard whose
// local replica is a member and knows the leader.
func (n *Router) handleLeaderships(from uint64, body []byte) {
	var led map[uint32]uint64
	if json.Unmarshal(body, &led) != nil {
		return
	}
	for shard := range 1 + n.Growth().Planned().TaskShards() {
		if st, here := n.Store.ShardStatus(shard); here {
			member := slices.Contains(st.Voters, n.ID.RaftID) || slices.Contains(st.Learners, n.ID.RaftID)
			n.Leaders.member(shard, member)
			if member && st.Leader != 0 {
				continue
			}
		}
		term, leads := led[shard]
		n.Leaders.hint(shard, from, term, leads)
	}
}

// APIAddrs returns the externally reachable API addresses of the cluster's nodes.
func (n *Router) APIAddrs() (addrs []string) {
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Nodes() {
			if addr := address.ResolveWildcard(x.APIAddr, x.PeerAddr, x.GossipAddr); addr != "" { // older releases stored [::]
				addrs = append(addrs, addr)
			}
		}
	})
	return addrs
}
