package tasks

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// ownersOf routes the idempotency keys of a request.
func (n *Tasks) ownersOf(ctx context.Context, specs []api.TaskSpec) route.KeyOwners {
	return n.FindOwners(ctx, len(specs), func(i int) (string, string) { return specs[i].FleetID, specs[i].IdempotencyKey })
}

// readmitMoved replaces the verdicts of the items whose keys moved while they were being admitted. Their IDs and
// rulings name the wrong shard, so admit starts again with them. It also gets their indexes in items.
func readmitMoved[T, V any](ctx context.Context, n *Tasks, items []T, verdicts []V, errorOf func(*V) *api.Error, admit func([]T, []int) ([]V, error)) {
	n.Reroute(ctx, func() bool {
		var moved []T
		var indexes []int
		for i := range verdicts {
			if problem.IsKeyMoved(errorOf(&verdicts[i])) {
				moved, indexes = append(moved, items[i]), append(indexes, i)
			}
		}
		if len(moved) == 0 {
			return false
		}
		again, err := admit(moved, indexes) // after an error, the client repeats them
		for k, v := range again {
			verdicts[indexes[k]] = v
		}
		return err == nil
	})
}
