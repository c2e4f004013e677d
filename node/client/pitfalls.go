package client

import (
	"context"
	"strconv"

	"github.com/quorate/quorate/node/api"
)

// ReportPitfall records a problem with a tool, and its fix. Other agents receive it with matching
// tasks.
func (c *Client) ReportPitfall(ctx context.Context, p api.NewPitfall) (api.Pitfall, error) {
	return post[api.Pitfall](ctx, c, requestTimeout, "/v1/pitfalls", p)
}

// Pitfalls searches the reported pitfalls.
func (c *Client) Pitfalls(ctx context.Context, f api.PitfallFilter) (api.PitfallList, error) {
	q := query("fleet_id", f.FleetID, "tool", f.Tool, "keyword", f.Keyword, "capability", f.Capability)
	if f.Limit > 0 {
		q.Set("limit", strconv.Itoa(f.Limit))
	}
	return get[api.PitfallList](ctx, c, requestTimeout, "/v1/pitfalls", reading(ctx, q))
}

// RemovePitfall deletes a pitfall.
func (c *Client) RemovePitfall(ctx context.Context, id, reason string) error {
	path := "/v1/pitfalls/" + segment(id)
	if q := query("reason", reason); len(q) > 0 {
		path += "?" + q.Encode()
	}
	return c.call(ctx, requestTimeout, "DELETE", path, nil, nil)
}
