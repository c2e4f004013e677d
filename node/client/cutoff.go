package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// Cutoff reads a value for [api.CutoffHeader]. Release, ReleaseAll, Resign and Deregister
// do this themselves. The value is empty if the node does not provide one, as in older
// releases.
func (c *Client) Cutoff(ctx context.Context, s api.CutoffScope) (string, error) {
	v, err := get[api.Cutoff](ctx, c, requestTimeout, "/v1/cutoff", query("leaders", onlyTrue(s.Leaders), "reservation_id", s.ReservationID, "repository", s.Repository))
	if err != nil && retryable(err) {
		return "", err
	}
	return v.Cutoff, nil // a rejected token or scope is reported by the request that follows
}

// callWithCutoff sends a request that releases or removes something. Every attempt carries the same
// cutoff, so a delayed attempt cannot affect anything that the caller acquired later.
func (c *Client) callWithCutoff(ctx context.Context, s api.CutoffScope, method, path string, in, out any) error {
	cutoff, err := c.Cutoff(ctx, s)
	if err != nil {
		return err
	}
	if cutoff == "" {
		return c.call(ctx, requestTimeout, method, path, in, out)
	}
	return c.call(ctx, requestTimeout, method, path, in, out, api.CutoffHeader, cutoff)
}
