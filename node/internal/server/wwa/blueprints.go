package wwa

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/registry/blueprint"
)

func (f *adapter) blueprints() []ops.Operation {
	return []ops.Operation{
		path("GET", "/blueprints", ops.View, func(ctx context.Context, _ *ops.Request, _ none) (any, error) {
			return blueprint.ListOp.Call(ctx, f.table, blueprint.Query{})
		}),
		path("GET", "/blueprints/version", ops.View, func(ctx context.Context, _ *ops.Request, _ none) (any, error) {
			return blueprint.VersionOp.Call(ctx, f.table, ops.None{})
		}),
		path("GET", "/blueprints/{id}", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			return blueprint.GetOp.Call(ctx, f.table, r.Path("id"))
		}),
		path("POST", "/blueprints/submit", ops.Submit, func(ctx context.Context, _ *ops.Request, in api.NewBlueprint) (any, error) {
			return blueprint.SubmitOp.Call(ctx, f.table, in)
		}),
		path("POST", "/blueprints/match", ops.View, func(ctx context.Context, _ *ops.Request, in api.BlueprintSystem) (any, error) {
			return blueprint.MatchOp.Call(ctx, f.table, in)
		}),
	}
}
