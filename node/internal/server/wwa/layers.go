package wwa

import (
	"context"

	"github.com/quorate/quorate/node/internal/cluster/health"
	"github.com/quorate/quorate/node/internal/ops"
)

// layers returns the operations of the layer model. The specification defines no fields for layers,
// so the responses use the native format.
func (f *adapter) layers() []ops.Operation {
	return []ops.Operation{
		path("GET", "/osi-model", ops.View, func(ctx context.Context, _ *ops.Request, _ none) (any, error) {
			return health.LayersOp.Call(ctx, f.table, ops.None{})
		}),
		path("GET", "/osi-model/layer/{n}", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			return health.LayerOp.Call(ctx, f.table, r.Path("n"))
		}),
		path("GET", "/osi-model/dependencies", ops.View, func(ctx context.Context, _ *ops.Request, _ none) (any, error) {
			return health.DependenciesOp.Call(ctx, f.table, ops.None{})
		}),
	}
}
