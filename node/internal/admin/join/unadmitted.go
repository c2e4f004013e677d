package join

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/gossip"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/address"
	"github.com/quorate/quorate/node/internal/cluster/bootstrap"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// Gateways lists the nodes of a cluster that forward requests instead of serving them, according to gossip.
type Gateways []gossip.Member

// GatewaysOf returns the gateways of a cluster among nodes, which it modifies.
func GatewaysOf(cluster bootstrap.ID, nodes []gossip.Member) Gateways {
	return slices.DeleteFunc(nodes, func(m gossip.Member) bool { return !m.Meta.Gateway || m.Meta.ClusterID != cluster })
}

// unadmitted returns the gateways that await admission. known reports whether a node ID is already in the cluster.
func (g Gateways) unadmitted(known func(nodeID string) bool) Gateways {
	return slices.DeleteFunc(slices.Clone(g), func(m gossip.Member) bool { return known(m.NodeID) })
}

// CompleteList extends the node list with the nodes that await admission. It also replaces wildcard API
// addresses, which older releases may have registered.
func (g Gateways) CompleteList(list *api.NodeList) {
	if list.Nodes == nil { // no node of a new cluster has registered yet
		list.Nodes = []api.ClusterNode{}
	}
	for i := range list.Nodes {
		x := &list.Nodes[i]
		x.APIAddr = address.ResolveWildcard(x.APIAddr, x.PeerAddr)
	}
	waiting := g.unadmitted(func(id string) bool {
		return slices.ContainsFunc(list.Nodes, func(x api.ClusterNode) bool { return x.NodeID == id })
	})
	for _, m := range waiting {
		list.Nodes = append(list.Nodes, api.ClusterNode{NodeID: m.NodeID, RaftID: fmt.Sprintf("%016x", m.Meta.RaftID), State: api.NotAdmitted,
			Reachable: true, PeerAddr: m.Meta.PeerAddr, APIAddr: m.Meta.APIAddr, Shards: []uint32{}})
	}
}

// CompleteStatus extends the cluster status as CompleteList extends the node list.
func (g Gateways) CompleteStatus(v *api.Cluster) {
	for i := range v.Nodes {
		x := &v.Nodes[i]
		x.APIAddr = address.ResolveWildcard(x.APIAddr, x.PeerAddr, x.GossipAddr)
	}
	waiting := g.unadmitted(func(id string) bool {
		return slices.ContainsFunc(v.Nodes, func(x api.NodeStatus) bool { return x.NodeID == id })
	})
	for _, m := range waiting {
		v.Nodes = append(v.Nodes, api.NodeStatus{NodeID: m.NodeID, RaftID: fmt.Sprintf("%016x", m.Meta.RaftID), State: "alive", Role: "gateway",
			APIAddr: m.Meta.APIAddr, PeerAddr: m.Meta.PeerAddr, GossipAddr: m.Addr, Version: m.Meta.Version})
	}
}

// CompleteDoctor explains the members that seem to be down, but run as gateways because they have no usable replicas.
func (g Gateways) CompleteDoctor(r *route.Router, d *api.Doctor) {
	var waiting []string
	down := 0
	for _, x := range r.Others() {
		if slices.ContainsFunc(g, func(m gossip.Member) bool { return m.NodeID == x.NodeID && m.Meta.RaftID != x.RaftID }) {
			waiting = append(waiting, x.NodeID)
		} else if !r.Peers.Up(x.RaftID) {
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
	check.Hint = WaitingHint
	if down > 0 {
		check.Hint = "start the other nodes; " + WaitingHint
	}
}

// WaitingHint is the remedy for a node that waits for its replicas.
const WaitingHint = "a node copies its data from its peers once every shard has a quorum without it. If too few intact nodes remain, " +
	"stop all nodes and run `quorate restore --from-survivor DIR`, repeating the flag for each data directory"
