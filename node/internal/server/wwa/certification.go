package wwa

import (
	"context"

	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/registry/certification"
)

func (f *adapter) certification() []ops.Operation {
	return []ops.Operation{
		path("GET", "/certification/verify/{platform}", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			return certification.VerifyOp.Call(ctx, f.table, r.Path("platform"))
		}),
	}
}
