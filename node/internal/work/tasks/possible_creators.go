package tasks

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// A request may come from the holder of one of several tasks, or from somebody who only shares their token. A wrong
// guess would charge and erase unrelated work, so the new task gets no ancestor. It must escape no control either:
//
//   - It inherits the people and data classes of every possible creator, so their rules apply.
//   - It is rejected if one of them has a budget for its tree, or sensitive data that an erasure must find.

type possibleCreatorsKey struct{}

// WithPossibleCreators returns a context for a caller who may hold one of these tasks.
func WithPossibleCreators(ctx context.Context, ids []string) context.Context {
	return context.WithValue(ctx, possibleCreatorsKey{}, parseIDs(ids))
}

func (n *Tasks) inheritFromPossibleCreators(ctx context.Context, p *ledger.Provenance, fleet string) *api.Error {
	ids, _ := ctx.Value(possibleCreatorsKey{}).([]ledger.TaskID)
	for _, id := range ids {
		var from ledger.Provenance
		if _, err := n.inherit(ctx, &from, id, fleet, false); err != nil {
			return problem.From(err)
		}
		if slices.ContainsFunc(from.Classes, ledger.Sensitive) || n.hasTreeBudget(fleet, from.Ancestors) {
			return problem.CreatorAmbiguous.Errorf("the call does not say whether it is part of task %s, which has sensitive data or a budget", id)
		}
		p.Merge(&from, "")
	}
	return nil
}

// hasTreeBudget reports whether a budget may count a fleet's task together with one of its ancestors.
func (n *Tasks) hasTreeBudget(fleet string, ancestors []ledger.TaskID) (found bool) {
	n.Control.View(func(c *ledger.Control) {
		found = slices.ContainsFunc(c.Budgets(), func(b *ledger.Budget) bool {
			if !b.Extension.Task.IsZero() {
				return slices.Contains(ancestors, b.Extension.Task)
			}
			perTask := b.Limit(ledger.MeterTaskTokens) > 0 || b.Limit(ledger.MeterTaskNano) > 0
			return perTask && (b.Fleet == "" || b.Fleet == fleet)
		})
	})
	return found
}
