package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// Nodes lists the cluster's nodes.
func (c *Client) Nodes(ctx context.Context) (api.NodeList, error) {
	return get[api.NodeList](ctx, c, requestTimeout, "/v1/nodes", nil)
}

// AddNode admits a node ID, so that the node can join when it starts. peerAddr may be empty.
func (c *Client) AddNode(ctx context.Context, nodeID, peerAddr string) (api.ClusterNode, error) {
	var n api.ClusterNode
	return n, c.call(ctx, requestTimeout, "POST", "/v1/nodes", api.AddNode{NodeID: nodeID, PeerAddr: peerAddr}, &n)
}

// ReadmitNode is like AddNode, but also accepts the ID of a removed node.
func (c *Client) ReadmitNode(ctx context.Context, nodeID, peerAddr string) (api.ClusterNode, error) {
	var n api.ClusterNode
	return n, c.call(ctx, requestTimeout, "POST", "/v1/nodes", api.AddNode{NodeID: nodeID, PeerAddr: peerAddr, ReuseID: true}, &n)
}

// ChangeNode promotes, drains or removes a node.
func (c *Client) ChangeNode(ctx context.Context, nodeID, verb string) (api.ClusterNode, error) {
	var n api.ClusterNode
	err := c.call(ctx, requestTimeout, "POST", "/v1/nodes/"+segment(nodeID)+"/"+verb, nil, &n)
	return n, err
}
