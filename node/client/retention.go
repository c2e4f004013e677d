package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// Retentions lists the fleets' retention periods for finished tasks and idempotency keys.
func (c *Client) Retentions(ctx context.Context) (api.RetentionPage, error) {
	return get[api.RetentionPage](ctx, c, requestTimeout, "/v1/retention", nil)
}

// SetRetention sets how long a fleet's finished tasks and idempotency keys are kept.
func (c *Client) SetRetention(ctx context.Context, r api.Retention) (out api.Retention, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/fleets/"+segment(r.FleetID)+"/retention", r, &out)
	return out, err
}

// RemoveRetention deletes a fleet's retention, so that the default applies.
func (c *Client) RemoveRetention(ctx context.Context, fleet string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/fleets/"+segment(fleet)+"/retention", nil, nil)
}

// SetRecordRetention sets how long a fleet's audit records stay in the journals.
func (c *Client) SetRecordRetention(ctx context.Context, r api.RecordRetention) (out api.RecordRetention, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/fleets/"+segment(r.FleetID)+"/record-retention", r, &out)
	return out, err
}

// RemoveRecordRetention deletes a fleet's audit record retention, so that the default applies.
func (c *Client) RemoveRecordRetention(ctx context.Context, fleet string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/fleets/"+segment(fleet)+"/record-retention", nil, nil)
}

// Archive makes the responding node archive audit records whose retention has expired.
func (c *Client) Archive(ctx context.Context) (out api.ArchivePage, err error) {
	err = c.call(ctx, verifyTimeout, "POST", "/v1/audit/archive", nil, &out)
	return out, err
}

// Archived lists the ranges of audit records that have left the node's journals.
func (c *Client) Archived(ctx context.Context) (api.ArchivePage, error) {
	return get[api.ArchivePage](ctx, c, requestTimeout, "/v1/audit/archive", nil)
}
