package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// DeclareHandlers stores the options of a registered worker's handlers, so that they apply to every submitter.
func (c *Client) DeclareHandlers(ctx context.Context, in api.DeclareHandlersRequest) (api.DeclareHandlersResult, error) {
	return post[api.DeclareHandlersResult](ctx, c, requestTimeout, "/v1/declarations", in)
}
