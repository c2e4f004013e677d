package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// Autonomy returns a fleet's autonomy policy: the trust tier that agents need for tasks without
// human approval.
func (c *Client) Autonomy(ctx context.Context, fleet string) (api.Autonomy, error) {
	return get[api.Autonomy](ctx, c, requestTimeout, "/v1/fleets/"+segment(fleet)+"/autonomy", nil)
}

// SetAutonomy sets a fleet's autonomy policy. Fleet "*" sets the default.
func (c *Client) SetAutonomy(ctx context.Context, a api.Autonomy) (out api.Autonomy, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/fleets/"+segment(a.FleetID)+"/autonomy", a, &out)
	return out, err
}

// RemoveAutonomy deletes a fleet's autonomy policy, so that the default applies.
func (c *Client) RemoveAutonomy(ctx context.Context, fleet string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/fleets/"+segment(fleet)+"/autonomy", nil, nil)
}
