package node

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// RegisterIdentity registers an agent's public key.
func (n *Node) RegisterIdentity(ctx context.Context, in api.NewIdentity) (api.Identity, error) {
	return on(n, func(c *core) (api.Identity, error) { return c.ids.Register(ctx, in) })
}

// Identity returns an agent's public key.
func (n *Node) Identity(ctx context.Context, agentID string) (api.Identity, error) {
	return on(n, func(c *core) (api.Identity, error) { return c.ids.Identity(ctx, agentID) })
}

// VerifySignature checks whether an agent signed a message.
func (n *Node) VerifySignature(ctx context.Context, in api.SignedMessage) (api.Verification, error) {
	return on(n, func(c *core) (api.Verification, error) { return c.ids.Verify(ctx, in) })
}

// RotateIdentity replaces an agent's key.
func (n *Node) RotateIdentity(ctx context.Context, agentID string, in api.KeyChange) (api.Identity, error) {
	return on(n, func(c *core) (api.Identity, error) { return c.ids.Rotate(ctx, agentID, in) })
}

// RevokeIdentity permanently revokes an agent's identity.
func (n *Node) RevokeIdentity(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error) {
	return on(n, func(c *core) (api.Identity, error) { return c.ids.Revoke(ctx, agentID, in) })
}

// SuspendIdentity blocks an agent until ResumeIdentity is called.
func (n *Node) SuspendIdentity(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error) {
	return on(n, func(c *core) (api.Identity, error) { return c.ids.Suspend(ctx, agentID, in) })
}

// ResumeIdentity unblocks a suspended agent.
func (n *Node) ResumeIdentity(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error) {
	return on(n, func(c *core) (api.Identity, error) { return c.ids.Resume(ctx, agentID, in) })
}

// RegisterEntry registers an agent together with its public key.
func (n *Node) RegisterEntry(ctx context.Context, in api.NewEntry) (api.Entry, error) {
	return on(n, func(c *core) (api.Entry, error) { return c.registry.Enter(ctx, in) })
}

// Entry returns an agent with its identity.
func (n *Node) Entry(ctx context.Context, agentID string) (api.Entry, error) {
	return on(n, func(c *core) (api.Entry, error) { return c.registry.Entry(ctx, agentID) })
}

// Entries lists agents with their identities.
func (n *Node) Entries(ctx context.Context, f api.EntryFilter) (api.EntryPage, error) {
	return on(n, func(c *core) (api.EntryPage, error) { return c.registry.Entries(ctx, f) })
}

// DeclareCapabilities replaces an agent's declared capabilities.
func (n *Node) DeclareCapabilities(ctx context.Context, agentID string, in api.CapabilityChange) (api.Entry, error) {
	return on(n, func(c *core) (api.Entry, error) { return c.registry.Declare(ctx, agentID, in) })
}

// PermitCapabilities restricts the capabilities for which an agent gets tasks. If remove is set, it
// lifts the restriction.
func (n *Node) PermitCapabilities(ctx context.Context, agentID string, in api.CapabilityChange, remove bool) (api.Entry, error) {
	return on(n, func(c *core) (api.Entry, error) { return c.registry.Permit(ctx, agentID, in, remove) })
}
