package node

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/admin/join"
	"github.com/quorate/quorate/node/internal/cluster/address"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// This file handles the nodes that gossip discovers.

// knownGossip returns the other members' registered gossip addresses. Gossip uses them to reconnect
// after a full partition.
func (n *Node) knownGossip() (addrs []string) {
	c := n.core.Load()
	if c == nil {
		return nil
	}
	c.Registry(func(ctl *control.Control) {
		for _, x := range ctl.Nodes() {
			if x.RaftID != c.ID.RaftID && x.GossipAddr != "" {
				addrs = append(addrs, x.GossipAddr)
			}
		}
	})
	return addrs
}

// members returns the nodes that gossip considers alive.
func (n *Node) members() []gossip.Member {
	g := n.gossip.Load()
	if g == nil {
		return nil
	}
	all := g.Members()
	for i := range all { // older releases may advertise a wildcard address
		m := &all[i]
		m.Meta.PeerAddr, m.Meta.APIAddr = address.ResolveWildcard(m.Meta.PeerAddr, m.Addr), address.ResolveWildcard(m.Meta.APIAddr, m.Addr)
	}
	return all
}

// silentSeeds returns the join addresses that have not responded yet.
func (n *Node) silentSeeds() []string {
	g := n.gossip.Load()
	switch {
	case g == nil:
		return n.cfg.Join
	case !n.cfg.Rejoin:
		return g.Silent()
	case n.reseeded.allow(n.cfg.Now()):
		g.Rejoin() // names may resolve late, or to more addresses
	}
	return g.Unreached()
}

// candidates returns the nodes that can take part in a bootstrap.
func (n *Node) candidates() []bootstrap.Candidate {
	var out []bootstrap.Candidate
	for _, m := range n.members() {
		out = append(out, bootstrap.Candidate{RaftID: m.Meta.RaftID, NodeID: m.NodeID, PeerAddr: m.Meta.PeerAddr, ClusterID: m.Meta.ClusterID})
	}
	return out
}

// gossipChanged updates the members' peer addresses from gossip. The addresses are only hints: the
// handshake verifies each peer's identity.
func (n *Node) gossipChanged() {
	select {
	case n.changed <- struct{}{}:
	default:
	}
	c := n.core.Load()
	if c == nil {
		return
	}
	for _, m := range n.members() {
		for _, v := range c.Others() {
			if v.RaftID == m.Meta.RaftID && m.Meta.PeerAddr != "" {
				n.peers.HintPeer(v.RaftID, v.NodeID, m.Meta.PeerAddr)
			}
		}
	}
}

// onForeignNode handles a node m that belongs to a different cluster with the same name. Normally m is
// ignored. But if m is one of the join addresses and this node reaches none of its own peers, this node is
// misconfigured and stops.
func (n *Node) onForeignNode(m gossip.Member) {
	c := n.core.Load()
	if c == nil {
		return
	}
	others := c.Others()
	alone := len(others) > 0 || n.cfg.Now().Sub(n.opened) < wrongClusterWindow
	for _, v := range others {
		alone = alone && !n.peers.Up(v.RaftID)
	}
	if !alone || !slices.Contains(n.cfg.Join, m.Addr) || len(others) > 0 && c.health.Ready() == nil {
		n.cfg.Logger.Warn("ignoring gossip from a node of a different cluster with the same name", "layer", "L5", "peer", m.NodeID, "addr", m.Addr)
		return
	}
	n.fail(fmt.Errorf("data directory %s belongs to cluster %s, but the node at %s belongs to cluster %s: use a data directory and join addresses of the same cluster",
		n.cfg.DataDir, c.ID.ClusterID, m.Addr, bootstrap.ID(m.Meta.ClusterID)))
}

// A node that is pointed at the wrong cluster stops within wrongClusterWindow of its start, or after
// maxSeedRejections rejections while it knows no other node.
const (
	wrongClusterWindow = 10 * time.Second
	maxSeedRejections  = 3
)

// refusedBySeed is called when a seed (a join address) rejects this node's gossip. A node that is not a
// member stops if its key is outdated. It also stops after maxSeedRejections if it reaches no other node,
// because its key or cluster name is then probably wrong. A gateway's cluster name is known to be right.
func (n *Node) refusedBySeed(seed string, err error) {
	if n.core.Load() != nil {
		return
	}
	outdated, wrongKey := n.wrongKey(seed, err)
	if !outdated && (n.gateway.Load() && wrongKey == nil || n.refusals.Add(1) < maxSeedRejections || len(n.members()) > 1) {
		return
	}
	if wrongKey != nil {
		n.fail(wrongKey)
		return
	}
	n.fail(fmt.Errorf("the node at %s rejected this node (%s): it probably does not belong to cluster %q; set the correct name with --cluster",
		seed, strings.Join(strings.Fields(err.Error()), " "), n.cfg.Cluster))
}

// movedTime is how long peers may still consider a node alive at its previous address after a
// restart.
const (
	movedTime    = 20 * time.Second
	movedTimeWAN = 2 * time.Minute // with gossip's WAN profile
)

// onDuplicateID handles a known node ID that appears at a different address. Either that node restarted
// there, or a second process uses its ID.
func (n *Node) onDuplicateID(m gossip.Member) {
	c, moving := n.core.Load(), movedTime
	if n.cfg.timing().Distant() {
		moving = movedTimeWAN
	}
	switch {
	case m.NodeID != n.id.NodeID && c != nil && n.follow(c, m):
	case m.NodeID != n.id.NodeID:
		if n.duplicateIDLog.allow(n.cfg.Now()) {
			n.cfg.Logger.Warn("two processes use the same node ID", "layer", "L5", "peer", m.NodeID, "addr", m.Addr)
		}
	case n.cfg.Now().Sub(n.opened) < moving, n.cfg.Now().UnixNano()-n.moved.Load() < int64(moving):
		if n.duplicateIDLog.allow(n.cfg.Now()) {
			n.cfg.Logger.Warn("peers know this node ID at a different address; unless that was this node's previous address, another process uses its ID", "layer", "L5", "addr", m.Addr)
		}
	case c == nil && !n.gateway.Load():
		n.fail(fmt.Errorf("node ID %q is already used by the node at %s: choose a unique --node-id", m.NodeID, m.Addr))
	default:
		n.cfg.Logger.Error("rejected another process that uses this node's ID", "layer", "L5", "addr", m.Addr)
	}
}

// follow reports whether m is a known member. If that member is disconnected, follow dials its new
// address without waiting for gossip to expire the old one. The handshake verifies the peer's
// identity.
func (n *Node) follow(c *core, m gossip.Member) bool {
	for _, v := range c.Others() {
		if v.NodeID == m.NodeID && v.RaftID == m.Meta.RaftID {
			if !n.peers.Up(v.RaftID) {
				n.peers.HintPeer(v.RaftID, v.NodeID, address.ResolveWildcard(m.Meta.PeerAddr, m.Addr))
			}
			return true
		}
	}
	return false
}

// registerAddrs registers this node's current addresses in the control shard, in the background.
func (n *core) registerAddrs(told *atomic.Pointer[addresses], version string) {
	n.Background(func() {
		for n.Ctx.Err() == nil {
			at := told.Load() // reload on each retry: the address may have changed
			up := &control.NodeUp{RaftID: n.ID.RaftID, NodeID: n.ID.NodeID, PeerAddr: at.peer, APIAddr: at.api, GossipAddr: at.gossip, Version: version}
			a := n.Do(n.Ctx, spec.ControlShard, []ledger.Command{up})[0]
			if a.Err != nil {
				continue
			}
			n.Background(n.audit.RegisterKey)
			if a.Outcome.Code != ledger.OK {
				n.Cfg.Logger.Error("failed to register this node in the control shard", "layer", "L5", "code", a.Outcome.Code.String(), "detail", a.Outcome.Detail)
			} else if at.peer != "" && !n.registered.Swap(true) {
				watchRegisteredAddr(n.Router, told, func() { n.registerAddrs(told, version) })
			}
			return
		}
	})
}

// reclaimInterval is how often a node compares its registered peer address with its own.
const reclaimInterval = 5 * time.Second

// watchRegisteredAddr calls register whenever a copy of this node's data directory has replaced its address. A peer
// that has served the copy may know no other address to dial.
func watchRegisteredAddr(n *route.Router, told *atomic.Pointer[addresses], register func()) {
	replaced := func() bool {
		for _, m := range n.Members() {
			if m.RaftID == n.ID.RaftID {
				return m.PeerAddr != told.Load().peer
			}
		}
		return false
	}
	n.Every(reclaimInterval, func() {
		if replaced() && n.AwaitControl(n.Ctx) == nil && replaced() {
			register()
		}
	})
}

// describeKeys returns the text with which this node's gossip explains a rejected key.
func (n *Node) describeKeys() string {
	var rekeys []control.Rekey
	if c := n.core.Load(); c != nil {
		c.Registry(func(ctl *control.Control) { rekeys = ctl.Rekeys() })
	}
	return join.DescribeKeys(n.cfg.ring.Authority(), rekeys)
}

// wrongKey is [join.WrongKey] if the cluster key caused a seed's rejection; otherwise it returns nil.
func (n *Node) wrongKey(seed string, rejection error) (outdated bool, _ error) {
	g := n.gossip.Load()
	if n.cfg.ring == nil || g == nil || !gossip.IsKeyMismatch(rejection) {
		return false, nil
	}
	described, _ := g.KeysAt(seed) // an earlier release does not respond
	return join.WrongKey(n.cfg.ring.Authority(), seed, described)
}
