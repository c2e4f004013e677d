package node

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// PutGate creates or replaces a quality gate, which checks the results of a fleet or capability
// before they are accepted.
func (n *Node) PutGate(ctx context.Context, in api.NamedGate) (api.NamedGate, error) {
	return on(n, func(c *core) (api.NamedGate, error) { return c.quality.Put(ctx, in) })
}

// Gates lists the quality gates and the agents that act as checkers.
func (n *Node) Gates(ctx context.Context) (api.GateList, error) {
	return on(n, func(c *core) (api.GateList, error) { return c.quality.List(ctx) })
}

// RemoveGate deletes a quality gate.
func (n *Node) RemoveGate(ctx context.Context, name, by string) error {
	_, err := on(n, func(c *core) (struct{}, error) { return struct{}{}, c.quality.Remove(as(ctx, by), name) })
	return err
}
