package node

import (
	"cmp"
	"context"
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/join"
	"github.com/quorate/quorate/node/internal/problem"
)

// Cluster returns the cluster's status. During bootstrap, it reports what the node is waiting for.
func (n *Node) Cluster(ctx context.Context) (api.Cluster, error) {
	if c := n.core.Load(); c != nil {
		v, err := c.health.Cluster(ctx)
		n.gateways(c).CompleteStatus(&v)
		if n.cfg.ring != nil {
			v.Authority = n.cfg.ring.Authority()
		}
		v.Authentication = *n.authMode.Load()
		return v, err
	}
	c := api.Cluster{Cluster: n.id.Cluster, NodeID: n.id.NodeID, Phase: "forming", Waiting: n.bootstrapper.Waiting(), Version: Version(),
		Nodes: []api.NodeStatus{}, Shards: []api.ShardStatus{}, Queue: []api.QueueStatus{}, Tasks: map[string]int{}, Agents: map[string]int{}}
	for _, m := range n.members() {
		c.Nodes = append(c.Nodes, api.NodeStatus{NodeID: m.NodeID, APIAddr: m.Meta.APIAddr, PeerAddr: m.Meta.PeerAddr, GossipAddr: m.Addr, State: "alive", Version: m.Meta.Version})
	}
	return c, nil
}

// Doctor runs the health checks of every layer.
func (n *Node) Doctor(ctx context.Context) (api.Doctor, error) {
	if c := n.core.Load(); c != nil {
		d, err := c.health.Doctor(ctx)
		n.gateways(c).CompleteDoctor(c.Router, &d)
		return d, err
	}
	if n.replacedID() != 0 {
		detail := n.id.NodeID + " has damaged data: " + n.cfg.repair.Pending().Reason
		return api.Doctor{NodeID: n.id.NodeID, Checks: []api.DoctorCheck{{Layer: 5, Name: "damage", Status: "fail", Detail: detail, Hint: join.WaitingHint}}}, nil
	}
	_, err := n.member()
	e := problem.From(err)
	return api.Doctor{NodeID: n.id.NodeID, Checks: []api.DoctorCheck{{Layer: e.Layer, Name: "forming", Status: "fail", Detail: e.Detail, Hint: e.Hint}}}, nil
}

// Nodes lists the cluster's nodes, including nodes that await admission.
func (n *Node) Nodes(ctx context.Context) (api.NodeList, error) {
	return on(n, func(c *core) (api.NodeList, error) {
		list, err := c.members.Nodes(ctx)
		if err == nil {
			n.gateways(c).CompleteList(&list)
		}
		return list, err
	})
}

// AddNode admits a node ID, so that the node can join when it starts.
func (n *Node) AddNode(ctx context.Context, nodeID, peerAddr, by string) (api.ClusterNode, error) {
	return on(n, func(c *core) (api.ClusterNode, error) {
		return c.members.AddNode(as(ctx, by), api.AddNode{NodeID: nodeID, PeerAddr: peerAddr})
	})
}

// PromoteNode makes a joining node a full member, or cancels a drain.
func (n *Node) PromoteNode(ctx context.Context, nodeID, by string) (api.ClusterNode, error) {
	return on(n, func(c *core) (api.ClusterNode, error) { return c.members.PromoteNode(as(ctx, by), nodeID) })
}

// MaintainNode puts a node in maintenance: its replicas do not move, however long it is down.
func (n *Node) MaintainNode(ctx context.Context, nodeID, by string) (api.ClusterNode, error) {
	return on(n, func(c *core) (api.ClusterNode, error) { return c.members.MaintainNode(as(ctx, by), nodeID) })
}

// DrainNode starts moving a node's replicas to other nodes.
func (n *Node) DrainNode(ctx context.Context, nodeID, by string) (api.ClusterNode, error) {
	return on(n, func(c *core) (api.ClusterNode, error) { return c.members.DrainNode(as(ctx, by), nodeID) })
}

// RemoveNode permanently removes a node from the cluster.
func (n *Node) RemoveNode(ctx context.Context, nodeID, by string) (api.ClusterNode, error) {
	return on(n, func(c *core) (api.ClusterNode, error) { return c.members.RemoveNode(as(ctx, by), nodeID) })
}

// Join handles the join request of an admitted node.
func (n *Node) Join(ctx context.Context, j api.JoinRequest) (api.JoinAnswer, error) {
	return n.answerJoin(ctx, join.Request{JoinRequest: j})
}

func (n *Node) answerJoin(ctx context.Context, q join.Request) (api.JoinAnswer, error) {
	return on(n, func(c *core) (api.JoinAnswer, error) {
		a, err := q.Admit(ctx, c.members, n.cfg.ring != nil)
		a.Open = !n.requireToken.Load() && *n.authMode.Load() != api.AuthToken
		return a, err
	})
}

// CreateToken creates a token. Its secret appears only in this response.
func (n *Node) CreateToken(ctx context.Context, in api.NewToken) (api.Token, error) {
	return on(n, func(c *core) (api.Token, error) { return c.tokenService.Create(ctx, in) })
}

// Tokens lists the tokens without their secrets.
func (n *Node) Tokens(ctx context.Context) (api.TokenList, error) {
	return on(n, func(c *core) (api.TokenList, error) { return c.tokenService.List(ctx) })
}

// RevokeToken revokes a token immediately on all nodes.
func (n *Node) RevokeToken(ctx context.Context, id, by string) error {
	return do(n, func(c *core) error { return c.tokenService.Revoke(as(ctx, by), id) })
}

// RotateKey starts a rotation to a new key that only the nodes know. Prefer RotateKeyTo, because you need the
// cluster key to restore a backup.
func (n *Node) RotateKey(ctx context.Context, by string) (api.KeyRotation, error) {
	return on(n, func(c *core) (api.KeyRotation, error) { return c.keys.Rotate(as(ctx, by), NewClusterKey()) })
}

// RotateKeyTo starts a rotation to a key created by NewClusterKey. A repeated call has no effect.
func (n *Node) RotateKeyTo(ctx context.Context, key []byte, by string) (api.KeyRotation, error) {
	return on(n, func(c *core) (api.KeyRotation, error) { return c.keys.Rotate(as(ctx, by), key) })
}

// KeyRotation returns the progress of the latest cluster key rotation.
func (n *Node) KeyRotation(ctx context.Context) (api.KeyRotation, error) {
	return on(n, func(c *core) (api.KeyRotation, error) { return c.keys.Rotation(ctx) })
}

// Ready returns nil if the node can serve requests.
func (n *Node) Ready() error {
	if n.drain.unready.Load() {
		return problem.Draining()
	}
	return do(n, func(c *core) error {
		if err := cmp.Or(c.health.Ready(), n.settled()); err != nil || !c.tokenService.FirstTokenPending() {
			return err
		}
		return problem.NotFormed("the first token is being created")
	})
}

// Metrics returns a handler that serves metrics in the Prometheus text format.
func (n *Node) Metrics() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, err := n.member()
		if err != nil {
			n.nonMemberMetrics().ServeHTTP(w, r)
			return
		}
		c.health.Metrics().ServeHTTP(w, r)
	})
}
