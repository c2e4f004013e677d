package node

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// Blueprints lists verified combinations of model, harness and hardware. If all is set, it includes
// unverified ones.
func (n *Node) Blueprints(ctx context.Context, all bool) (api.BlueprintList, error) {
	return on(n, func(c *core) (api.BlueprintList, error) { return c.blueprints.List(ctx, all) })
}

// Blueprint returns one blueprint with its text.
func (n *Node) Blueprint(ctx context.Context, id string) (api.Blueprint, error) {
	return on(n, func(c *core) (api.Blueprint, error) { return c.blueprints.Get(ctx, id) })
}

// SubmitBlueprint adds an unverified blueprint.
func (n *Node) SubmitBlueprint(ctx context.Context, text, by string) (api.SubmittedBlueprint, error) {
	return on(n, func(c *core) (api.SubmittedBlueprint, error) { return c.blueprints.Submit(as(ctx, by), text) })
}

// VerifyBlueprint records that a blueprint was tested successfully on a system.
func (n *Node) VerifyBlueprint(ctx context.Context, id, system, by string) (api.Blueprint, error) {
	return on(n, func(c *core) (api.Blueprint, error) { return c.blueprints.Verify(as(ctx, by), id, system) })
}

// RemoveBlueprint deletes a blueprint.
func (n *Node) RemoveBlueprint(ctx context.Context, id, by string) error {
	_, err := on(n, func(c *core) (struct{}, error) { return struct{}{}, c.blueprints.Remove(as(ctx, by), id) })
	return err
}
