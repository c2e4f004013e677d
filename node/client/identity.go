package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// RegisterIdentity registers an agent's public key.
func (c *Client) RegisterIdentity(ctx context.Context, in api.NewIdentity) (api.Identity, error) {
	return post[api.Identity](ctx, c, requestTimeout, "/v1/identity/register", in)
}

// Identity returns an agent's public key.
func (c *Client) Identity(ctx context.Context, agentID string) (api.Identity, error) {
	return get[api.Identity](ctx, c, requestTimeout, "/v1/identity/"+segment(agentID), nil)
}

// VerifySignature checks whether an agent signed a message within the last minute.
func (c *Client) VerifySignature(ctx context.Context, in api.SignedMessage) (api.Verification, error) {
	return post[api.Verification](ctx, c, requestTimeout, "/v1/identity/verify", in)
}

// RotateIdentity replaces an agent's key.
func (c *Client) RotateIdentity(ctx context.Context, agentID string, in api.KeyChange) (api.Identity, error) {
	return post[api.Identity](ctx, c, requestTimeout, "/v1/identity/"+segment(agentID)+"/rotate", in)
}

// RevokeIdentity permanently revokes an agent's identity.
func (c *Client) RevokeIdentity(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error) {
	return post[api.Identity](ctx, c, requestTimeout, "/v1/identity/"+segment(agentID)+"/revoke", in)
}

// SuspendIdentity blocks an agent until ResumeIdentity is called.
func (c *Client) SuspendIdentity(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error) {
	return post[api.Identity](ctx, c, requestTimeout, "/v1/identity/"+segment(agentID)+"/suspend", in)
}

// ResumeIdentity unblocks a suspended agent.
func (c *Client) ResumeIdentity(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error) {
	return post[api.Identity](ctx, c, requestTimeout, "/v1/identity/"+segment(agentID)+"/unsuspend", in)
}
