package wwa

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

func (f *adapter) blueprints() []ops.Operation {
	return []ops.Operation{
		path("GET", "/blueprints", ops.Look, func(ctx context.Context, _ *ops.Request, _ none) (any, error) { return f.Blueprints(ctx, false) }),
		path("GET", "/blueprints/version", ops.Look, func(ctx context.Context, _ *ops.Request, _ none) (any, error) { return ops.VersionOfBlueprints(ctx, f) }),
		path("GET", "/blueprints/{id}", ops.Look, func(ctx context.Context, r *ops.Request, _ none) (any, error) { return f.Blueprint(ctx, r.Path("id")) }),
		path("POST", "/blueprints/submit", ops.Submit, func(ctx context.Context, _ *ops.Request, in api.NewBlueprint) (any, error) {
			return f.SubmitBlueprint(ctx, in.Content, api.CallerOf(ctx).Name)
		}),
		path("POST", "/blueprints/match", ops.Look, func(ctx context.Context, _ *ops.Request, in api.BlueprintSystem) (any, error) {
			return ops.MatchBlueprints(ctx, f, in)
		}),
	}
}
