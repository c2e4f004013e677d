package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// CreateToken creates a token. Its secret appears only in this response. A retry after a lost
// response may leave an extra token, which Tokens lists as never used.
func (c *Client) CreateToken(ctx context.Context, in api.NewToken) (api.Token, error) {
	return post[api.Token](ctx, c, requestTimeout, "/v1/tokens", in)
}

// Tokens lists the tokens without their secrets.
func (c *Client) Tokens(ctx context.Context) (api.TokenList, error) {
	return get[api.TokenList](ctx, c, requestTimeout, "/v1/tokens", nil)
}

// RevokeToken revokes a token immediately.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/tokens/"+segment(id), nil, nil)
}

// RotateKey starts a rotation to a key that only the nodes know. Prefer RotateKeyTo:
// a backup can be restored only with its key.
func (c *Client) RotateKey(ctx context.Context) (api.KeyRotation, error) {
	return post[api.KeyRotation](ctx, c, requestTimeout, "/v1/cluster/key", nil)
}

// RotateKeyTo starts a rotation to a key from quorate keygen. Repeating it is harmless.
func (c *Client) RotateKeyTo(ctx context.Context, key []byte) (out api.KeyRotation, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/cluster/key", api.NextClusterKey{ClusterKey: string(key)}, &out)
	return out, err
}

// KeyRotation returns the progress of the latest cluster key rotation.
func (c *Client) KeyRotation(ctx context.Context) (api.KeyRotation, error) {
	return get[api.KeyRotation](ctx, c, requestTimeout, "/v1/cluster/key", nil)
}

// InviteNode creates an invitation with which an admitted node's host can fetch the cluster key
// once.
func (c *Client) InviteNode(ctx context.Context, nodeID string) (api.Invitation, error) {
	return post[api.Invitation](ctx, c, requestTimeout, "/v1/nodes/"+segment(nodeID)+"/invite", nil)
}

// EnrolNode returns the cluster key, node ID and join addresses to an invited host.
func (c *Client) EnrolNode(ctx context.Context) (api.Enrolment, error) {
	return post[api.Enrolment](ctx, c, requestTimeout, "/v1/nodes/enrol", nil)
}
