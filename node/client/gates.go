package client

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// PutGate creates or replaces a quality gate, which checks the results of a fleet or capability
// before they are accepted.
func (c *Client) PutGate(ctx context.Context, in api.NamedGate) (out api.NamedGate, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/gates/"+segment(in.Name), in, &out)
	return out, err
}

// Gates lists the quality gates and the agents that act as checkers.
func (c *Client) Gates(ctx context.Context) (api.GateList, error) {
	return get[api.GateList](ctx, c, requestTimeout, "/v1/gates", nil)
}

// RemoveGate deletes a quality gate.
func (c *Client) RemoveGate(ctx context.Context, name string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/gates/"+segment(name), nil, nil)
}
