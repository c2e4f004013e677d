package wwa

import (
	"context"

	"github.com/quorate/quorate/node/internal/ops"
)

// The specification defines no fields for layers, so the responses use the native format.
func (f *adapter) layers() []ops.Operation {
	return []ops.Operation{
		path("GET", "/osi-model", ops.Look, func(ctx context.Context, _ *ops.Request, _ none) (any, error) { return ops.Layers(ctx, f) }),
		path("GET", "/osi-model/layer/{n}", ops.Look, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			return ops.Layer(ctx, f, r.Path("n"))
		}),
		path("GET", "/osi-model/dependencies", ops.Look, func(context.Context, *ops.Request, none) (any, error) { return ops.Dependencies(), nil }),
	}
}
