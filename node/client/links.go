package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// LinkLease calls POST /v1/links/lease. It is part of the protocol of package link.
func (c *Client) LinkLease(ctx context.Context, in api.LinkLeaseRequest) (api.LinkLeases, error) {
	return post[api.LinkLeases](ctx, c, requestTimeout+seconds(in.WaitSeconds), "/v1/links/lease", in)
}
