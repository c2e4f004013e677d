package steps

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
)

// Limits of the search for similar effects.
const (
	maxSimilar         = 10
	maxSimilarInput    = 1 << 10
	maxSearchedTasks   = 128 // whose steps are read
	maxComparedEffects = 32
)

// SimilarEffects returns the earlier effects with the capability of t in its tree, if t awaits approval. It searches the
// nearest tasks and the unreached children first, and skips those that it cannot read.
func (s *Service) SimilarEffects(ctx context.Context, t *api.Task) []api.SimilarEffect {
	parent, err := ledger.ParseTaskID(t.ParentTaskID)
	if err != nil || !t.CreatedByStep || t.State != "awaiting_approval" || !s.protocol2() {
		return nil
	}
	request := requestDigest(t.Action, t.Target, "", t.Input)
	rows := s.effectsNear(ctx, parent)
	rows = preferring(rows, func(r childRow) bool { return [32]byte(r.Request) == request })
	var list []api.SimilarEffect
	for _, row := range rows[:min(len(rows), maxComparedEffects)] {
		x, err := s.tasks.Task(ctx, row.ID.String(), 0)
		if err != nil || x.TaskID == t.TaskID || x.Action != t.Action || x.Target != t.Target || x.CreatedAt.After(t.CreatedAt) {
			continue
		}
		similar := api.SimilarEffect{TaskID: x.TaskID, State: x.State, Step: task.OriginalName(row.Name), SameInput: text.Same(x.Input, t.Input)}
		if len(x.Input) <= maxSimilarInput {
			similar.Input = x.Input
		}
		list = append(list, similar)
	}
	return preferring(list, func(x api.SimilarEffect) bool { return x.SameInput })[:min(len(list), maxSimilar)]
}

// effectsNear lists the effects below a task, and then those below each of its ancestors.
func (s *Service) effectsNear(ctx context.Context, top ledger.TaskID) (effects []childRow) {
	seen, queue := map[ledger.TaskID]bool{top: true}, []ledger.TaskID{top}
	for range maxSearchedTasks {
		if len(queue) == 0 {
			summary, _ := s.summaryOf(ctx, top)
			if top = summary.Parent; top.IsZero() {
				break
			}
			seen[top], queue = true, append(queue, top)
		}
		rows, _, _ := s.childrenOf(ctx, queue[0])
		queue = queue[1:]
		slices.Reverse(rows)
		for _, row := range preferring(rows, func(r childRow) bool { return r.Unreached }) {
			switch {
			case seen[row.ID] || row.ID.IsZero():
			case row.Effect:
				effects = append(effects, row)
			default:
				queue = append(queue, row.ID)
			}
			seen[row.ID] = true
		}
	}
	return effects
}

// preferring moves the preferred elements to the front, and otherwise keeps the order.
func preferring[T any](list []T, preferred func(T) bool) []T {
	var front, rest []T
	for _, x := range list {
		if preferred(x) {
			front = append(front, x)
		} else {
			rest = append(rest, x)
		}
	}
	return append(front, rest...)
}
