package tasks

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// A request may come from the holder of one of several tasks, or from a caller who only shares their token. A wrong
// guess would charge and erase unrelated work, so the new task gets no ancestor. Instead:
//
//   - It inherits the people and data classes of every possible creator, so their rules apply.
//   - It is rejected if it could escape a budget for a tree or a customer, or the erasure of sensitive data.

type possibleCreatorsKey struct{}

// WithPossibleCreators returns a context for a caller who may hold one of these tasks.
func WithPossibleCreators(ctx context.Context, ids []string) context.Context {
	return context.WithValue(ctx, possibleCreatorsKey{}, ids)
}

// PossibleCreatorsOf returns the value of [WithPossibleCreators].
func PossibleCreatorsOf(ctx context.Context) []string {
	ids, _ := ctx.Value(possibleCreatorsKey{}).([]string)
	return ids
}

// inheritFromPossibleCreators adds their provenance to p, which must have the task's known ancestors. It returns the
// reason to reject a new task, if there is one.
func (n *Tasks) inheritFromPossibleCreators(ctx context.Context, p *ledger.Provenance, fleet string) (rejection *api.Error, _ error) {
	for _, id := range parseIDs(PossibleCreatorsOf(ctx)) {
		if slices.Contains(p.Ancestors, id) {
			continue
		}
		var from ledger.Provenance
		if _, err := n.inherit(ctx, &from, id, fleet, false); err != nil {
			return nil, err
		}
		p.Merge(&from, "")
		if slices.ContainsFunc(from.Classes, task.Sensitive) || n.hasTreeBudget(fleet, from.Ancestors) {
			return problem.CreatorAmbiguous.Errorf("the call does not say whether it is part of task %s, which has sensitive data or a budget", id), nil
		}
		if from.Customer != "" && from.Customer != p.Customer && n.hasCustomerBudget(fleet) {
			return problem.CreatorAmbiguous.Errorf("the call does not say whether it is part of task %s, whose customer has a budget", id), nil
		}
	}
	return nil, nil
}

func (n *Tasks) hasCustomerBudget(fleet string) (found bool) {
	n.Control.View(func(c *control.Control) {
		found = slices.ContainsFunc(c.Budgets(), func(b *control.Budget) bool { return b.Extension.EachCustomer && b.Fleet == fleet })
	})
	return found
}

// hasTreeBudget reports whether a budget may count a fleet's task together with one of its ancestors.
func (n *Tasks) hasTreeBudget(fleet string, ancestors []ledger.TaskID) (found bool) {
	n.Control.View(func(c *control.Control) {
		found = slices.ContainsFunc(c.Budgets(), func(b *control.Budget) bool {
			if !b.Extension.Task.IsZero() {
				return slices.Contains(ancestors, b.Extension.Task)
			}
			perTask := b.Limit(control.MeterTaskTokens) > 0 || b.Limit(control.MeterTaskNano) > 0
			return perTask && (b.Fleet == "" || b.Fleet == fleet)
		})
	})
	return found
}
