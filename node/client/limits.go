package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// Limit returns a concurrency and rate limit with its usage. An empty fleet is the token's fleet, or "default".
func (c *Client) Limit(ctx context.Context, fleet, name string) (out api.Limit, err error) {
	err = c.call(ctx, requestTimeout, "GET", limitPath(fleet, name), nil, &out)
	return out, err
}

// RemoveLimit deletes a limit. The tasks that name it wait until it exists again.
func (c *Client) RemoveLimit(ctx context.Context, fleet, name string) error {
	return c.call(ctx, requestTimeout, "DELETE", limitPath(fleet, name), nil, nil)
}

func limitPath(fleet, name string) string {
	return "/v1/limits/" + segment(name) + "?" + query("fleet_id", fleet).Encode()
}
