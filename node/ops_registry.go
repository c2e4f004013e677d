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

// PermitCapabilities restricts the capabilities for which an agent gets tasks. If remove is true, it lifts
// the restriction instead.
func (n *Node) PermitCapabilities(ctx context.Context, agentID string, in api.CapabilityChange, remove bool) (api.Entry, error) {
	return on(n, func(c *core) (api.Entry, error) { return c.registry.Permit(ctx, agentID, in, remove) })
}

// Certify issues a certificate to an agent, based on a test report.
func (n *Node) Certify(ctx context.Context, in api.CertificationRequest) (api.Certificate, error) {
	return on(n, func(c *core) (api.Certificate, error) { return c.certificates.Certify(ctx, in) })
}

// Certificate returns an agent's certificate.
func (n *Node) Certificate(ctx context.Context, agentID string) (api.Certificate, error) {
	return on(n, func(c *core) (api.Certificate, error) { return c.certificates.Certificate(ctx, agentID) })
}

// Certificates lists agents' certificates.
func (n *Node) Certificates(ctx context.Context, f api.CertificateFilter) (api.CertificatePage, error) {
	return on(n, func(c *core) (api.CertificatePage, error) { return c.certificates.Certificates(ctx, f) })
}

// Certification returns an agent's certification status.
func (n *Node) Certification(ctx context.Context, agentID string) (api.Certification, error) {
	return on(n, func(c *core) (api.Certification, error) { return c.certificates.Certification(ctx, agentID) })
}

// WithdrawCertificate revokes an agent's certificate.
func (n *Node) WithdrawCertificate(ctx context.Context, agentID, reason string) error {
	return do(n, func(c *core) error { return c.certificates.Withdraw(ctx, agentID, reason) })
}

// Disconnect drops an agent's connection, simulating a failure of its node.
func (n *Node) Disconnect(ctx context.Context, agentID string) error {
	return do(n, func(c *core) error { return c.agents.Disconnect(ctx, agentID) })
}

// FleetCertification returns a fleet's certificate requirements.
func (n *Node) FleetCertification(ctx context.Context, fleet string) (api.FleetCertification, error) {
	return on(n, func(c *core) (api.FleetCertification, error) { return c.certificates.Demands(ctx, fleet) })
}

// SetFleetCertification restricts a fleet's tasks to certified agents.
func (n *Node) SetFleetCertification(ctx context.Context, in api.FleetCertification) (api.FleetCertification, error) {
	return on(n, func(c *core) (api.FleetCertification, error) { return c.certificates.SetDemands(ctx, in, false) })
}

// RemoveFleetCertification deletes a fleet's certificate requirements, so that the default applies.
func (n *Node) RemoveFleetCertification(ctx context.Context, fleet, by string) error {
	_, err := on(n, func(c *core) (api.FleetCertification, error) {
		return c.certificates.SetDemands(ctx, api.FleetCertification{FleetID: fleet, By: by}, true)
	})
	return err
}

// Blueprints lists verified combinations of model, harness and hardware. If the parameter all is true, the
// list includes unverified ones.
func (n *Node) Blueprints(ctx context.Context, all bool) (api.BlueprintList, error) {
	return on(n, func(c *core) (api.BlueprintList, error) { return c.blueprints.List(ctx, all) })
}

// Blueprint returns one blueprint with its text.
func (n *Node) Blueprint(ctx context.Context, id string) (api.Blueprint, error) {
	return on(n, func(c *core) (api.Blueprint, error) { return c.blueprints.Get(ctx, id) })
}

// SubmitBlueprint adds an unverified blueprint.
func (n *Node) SubmitBlueprint(ctx context.Context, text, by string) (api.SubmittedBlueprint, error) {
	return on(n, func(c *core) (api.SubmittedBlueprint, error) { return c.blueprints.Submit(as(ctx, by), text) })
}

// VerifyBlueprint records that a blueprint was tested successfully on a system.
func (n *Node) VerifyBlueprint(ctx context.Context, id, system, by string) (api.Blueprint, error) {
	return on(n, func(c *core) (api.Blueprint, error) { return c.blueprints.Verify(as(ctx, by), id, system) })
}

// RemoveBlueprint deletes a blueprint.
func (n *Node) RemoveBlueprint(ctx context.Context, id, by string) error {
	return do(n, func(c *core) error { return c.blueprints.Remove(as(ctx, by), id) })
}
