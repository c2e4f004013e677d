package client

import (
	"context"
	"encoding/json"
	"io"

	"github.com/quorate/quorate/node/api"
)

// ComplianceReport returns a compliance report that a node generates and the cluster signs. The caller must close it.
func (c *Client) ComplianceReport(ctx context.Context, r api.ReportRequest) (io.ReadCloser, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	resp, err := c.openWith(ctx, "POST", "/v1/compliance/reports", body)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}
