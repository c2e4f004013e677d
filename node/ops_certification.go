package node

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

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
	c, err := n.member()
	if err != nil {
		return err
	}
	return c.certificates.Withdraw(ctx, agentID, reason)
}

// Disconnect drops an agent's connection, simulating a failure of its node.
func (n *Node) Disconnect(ctx context.Context, agentID string) error {
	c, err := n.member()
	if err != nil {
		return err
	}
	return c.agents.Disconnect(ctx, agentID)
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
