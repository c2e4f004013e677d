package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// A request may come from the holder of one of several tasks, or from somebody who only shares their token. A wrong
// guess would charge and erase unrelated work, so the new task gets no ancestor. It inherits the people and data classes
// of every possible creator, so their rules apply. It cannot be rejected, because released clients name no creator.

type possibleCreatorsKey struct{}

// WithPossibleCreators returns a context for a caller who may hold one of these tasks.
func WithPossibleCreators(ctx context.Context, ids []string) context.Context {
	return context.WithValue(ctx, possibleCreatorsKey{}, parseIDs(ids))
}

// PossibleCreators returns the tasks of [WithPossibleCreators].
func PossibleCreators(ctx context.Context) []ledger.TaskID {
	ids, _ := ctx.Value(possibleCreatorsKey{}).([]ledger.TaskID)
	return ids
}

func (n *Tasks) inheritFromPossibleCreators(ctx context.Context, p *ledger.Provenance, fleet string) *api.Error {
	for _, id := range PossibleCreators(ctx) {
		var from ledger.Provenance
		if _, err := n.inherit(ctx, &from, id, fleet, false); err != nil {
			return problem.From(err)
		}
		p.Merge(&from, "")
	}
	return nil
}
