package wwa

import (
	"context"

	"github.com/quorate/quorate/node/internal/ops"
)

func (f *adapter) certification() []ops.Operation {
	return []ops.Operation{
		path("GET", "/certification/verify/{platform}", ops.Look, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			return f.Certification(ctx, r.Path("platform"))
		}),
	}
}
