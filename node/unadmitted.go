package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/address"
)

// unadmitted returns the gateways of this cluster that await admission, according to gossip. The callback
// known reports whether a node ID is already in the cluster.
func (n *Node) unadmitted(c *core, known func(nodeID string) bool) []gossip.Member {
	return slices.DeleteFunc(n.members(), func(m gossip.Member) bool {
		return !m.Meta.Gateway || m.Meta.ClusterID != c.ID.ClusterID || known(m.NodeID)
	})
}

// complete extends the node list with the nodes that await admission. It also replaces wildcard API
// addresses, which older releases may have registered.
func (n *Node) complete(c *core, list *api.NodeList) {
	if list.Nodes == nil { // no node of a new cluster has registered yet
		list.Nodes = []api.ClusterNode{}
	}
	for i := range list.Nodes {
		x := &list.Nodes[i]
		x.APIAddr = address.ResolveWildcard(x.APIAddr, x.PeerAddr)
	}
	waiting := n.unadmitted(c, func(id string) bool {
		return slices.ContainsFunc(list.Nodes, func(x api.ClusterNode) bool { return x.NodeID == id })
	})
	for _, m := range waiting {
		list.Nodes = append(list.Nodes, api.ClusterNode{NodeID: m.NodeID, RaftID: fmt.Sprintf("%016x", m.Meta.RaftID), State: api.NotAdmitted,
			Reachable: true, PeerAddr: m.Meta.PeerAddr, APIAddr: m.Meta.APIAddr, Shards: []uint32{}})
	}
}

// completeStatus extends the cluster status as complete extends the node list, and adds the CA fingerprint.
func (n *Node) completeStatus(c *core, v *api.Cluster) {
	if n.cfg.ring != nil {
		v.Authority = n.cfg.ring.Authority()
	}
	for i := range v.Nodes {
		x := &v.Nodes[i]
		x.APIAddr = address.ResolveWildcard(x.APIAddr, x.PeerAddr, x.GossipAddr)
	}
	waiting := n.unadmitted(c, func(id string) bool {
		return slices.ContainsFunc(v.Nodes, func(x api.NodeStatus) bool { return x.NodeID == id })
	})
	for _, m := range waiting {
		v.Nodes = append(v.Nodes, api.NodeStatus{NodeID: m.NodeID, RaftID: fmt.Sprintf("%016x", m.Meta.RaftID), State: "alive", Role: "gateway",
			APIAddr: m.Meta.APIAddr, PeerAddr: m.Meta.PeerAddr, GossipAddr: m.Addr, Version: m.Meta.Version})
	}
}

// completeDoctor explains the members that seem to be down, but run as gateways because they have no usable replicas.
func (n *Node) completeDoctor(c *core, d *api.Doctor) {
	var waiting []string
	gateways, down := n.unadmitted(c, func(string) bool { return false }), 0
	for _, x := range c.Others() {
		if slices.ContainsFunc(gateways, func(m gossip.Member) bool { return m.NodeID == x.NodeID && m.Meta.RaftID != x.RaftID }) {
			waiting = append(waiting, x.NodeID)
		} else if !n.peers.Up(x.RaftID) {
			down++
		}
	}
	i := slices.IndexFunc(d.Checks, func(x api.DoctorCheck) bool { return x.Name == api.CheckPeers && x.Status != "ok" })
	if i < 0 || len(waiting) == 0 {
		return
	}
	slices.Sort(waiting)
	check := &d.Checks[i]
	check.Detail += "; running, but unable to vote because of damaged or missing data: " + strings.Join(waiting, ", ")
	check.Hint = waitingHint
	if down > 0 {
		check.Hint = "start the other nodes; " + waitingHint
	}
}

const waitingHint = "a node copies its data from its peers once every shard has a quorum without it. If too few intact nodes remain, " +
	"stop all nodes and run `quorate restore --from-survivor DIR`, repeating the flag for each data directory"
