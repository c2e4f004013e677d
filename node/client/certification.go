package client

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/quorate/quorate/node/api"
)

// Certify issues a certificate to an agent, based on a test report.
func (c *Client) Certify(ctx context.Context, in api.CertificationRequest) (api.Certificate, error) {
	return post[api.Certificate](ctx, c, requestTimeout, "/v1/certification", in)
}

// Certificate returns an agent's certificate, even if it is no longer valid.
func (c *Client) Certificate(ctx context.Context, agentID string) (api.Certificate, error) {
	return get[api.Certificate](ctx, c, requestTimeout, "/v1/certification/"+segment(agentID), nil)
}

// Certificates lists agents' certificates.
func (c *Client) Certificates(ctx context.Context, f api.CertificateFilter) (api.CertificatePage, error) {
	return get[api.CertificatePage](ctx, c, requestTimeout, "/v1/certification", query("tier", f.Tier, "limit", strconv.Itoa(f.Limit), "cursor", f.Cursor))
}

// WithdrawCertificate revokes an agent's certificate.
func (c *Client) WithdrawCertificate(ctx context.Context, agentID, reason string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/certification/"+segment(agentID)+"?"+query("reason", reason).Encode(), nil, nil)
}

// WithdrawVerdict withdraws a task's verdict, if it has one, and its effects on evidence and certificates.
func (c *Client) WithdrawVerdict(ctx context.Context, taskID, reason string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/tasks/"+segment(taskID)+"/verdict?"+query("reason", reason).Encode(), nil, nil)
}

// FleetCertification returns a fleet's certificate requirements.
func (c *Client) FleetCertification(ctx context.Context, fleet string) (api.FleetCertification, error) {
	return get[api.FleetCertification](ctx, c, requestTimeout, "/v1/fleets/"+segment(fleet)+"/certification", nil)
}

// SetFleetCertification restricts a fleet's tasks to certified agents. Fleet "*" sets the default.
func (c *Client) SetFleetCertification(ctx context.Context, in api.FleetCertification) (out api.FleetCertification, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/fleets/"+segment(in.FleetID)+"/certification", in, &out)
	return out, err
}

// RemoveFleetCertification deletes a fleet's certificate requirements, so that the default applies.
func (c *Client) RemoveFleetCertification(ctx context.Context, fleet string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/fleets/"+segment(fleet)+"/certification", nil, nil)
}

// Disconnect drops an agent's connection, simulating a failure of its node. The agent keeps its
// leases if it reconnects.
func (c *Client) Disconnect(ctx context.Context, agentID string) error {
	return c.call(ctx, requestTimeout, "POST", "/v1/agents/"+segment(agentID)+"/disconnect", nil, nil)
}

// maxDocument limits the size of a public document.
const maxDocument = 8 << 20

// Document returns one of a node's public documents, such as /llms.txt.
func (c *Client) Document(ctx context.Context, path string) ([]byte, error) {
	resp, err := c.open(ctx, path)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxDocument+1))
	if err == nil && len(b) > maxDocument {
		err = fmt.Errorf("client: %s exceeds %d bytes", path, maxDocument)
	}
	return b, err
}
