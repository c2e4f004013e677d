package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// DeclareHandlers stores the options of a registered worker's handlers, so that they apply to every submitter.
func (c *Client) DeclareHandlers(ctx context.Context, in api.DeclareHandlersRequest) (api.DeclareHandlersResult, error) {
	return post[api.DeclareHandlersResult](ctx, c, requestTimeout, "/v1/declarations", in)
}

// Declarations lists the declarations of a fleet, or of all visible fleets if it is empty.
func (c *Client) Declarations(ctx context.Context, fleet string) (out api.DeclarationList, err error) {
	err = c.call(ctx, requestTimeout, "GET", "/v1/declarations?"+query("fleet_id", fleet).Encode(), nil, &out)
	return out, err
}

// RemoveDeclaration deletes the declaration of a capability, which has the form action:target.
func (c *Client) RemoveDeclaration(ctx context.Context, fleet, capability string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/declarations/"+segment(capability)+"?"+query("fleet_id", fleet).Encode(), nil, nil)
}
