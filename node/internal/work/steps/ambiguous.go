package steps

// An effect that a run has not reached is adopted; see adopt.go. Other effects are hidden from the run: a replay skips
// finished steps and children, and a fork goes its own way. An identical call may be such an effect under changed code,
// or a deliberate repetition. If there is evidence that the code has changed, the task stops, because only its author can
// tell. The evidence is a new call at a point that an earlier run has passed, or another name than in a fork.

import (
	"context"
	"slices"
	"strings"
	"unicode"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// checkAmbiguous rejects a new effect without a key if it may be a hidden one.
func (a *adoption) checkAmbiguous(ctx context.Context, n *ledger.NewStep, r *api.StepsRequest) error {
	if !r.Replaying && len(a.self.Relatives) == 0 {
		return nil
	}
	p, err := a.hiddenEffects(ctx, r.Replaying)
	if err != nil {
		return err
	}
	twins := p.byRequest[string(n.Request[:])]
	if slices.ContainsFunc(twins, func(c *candidate) bool { return withoutNumbers(c.Name) == withoutNumbers(n.Name) }) {
		return nil // a loop, or the same call in a fork
	}
	for _, c := range twins {
		if c.parent == a.by.ID && !strings.Contains(c.Name, "/") && !slices.Contains(r.Unreached, c.Name) {
			continue // this run has made that call too
		}
		if !r.Replaying && findPool(a.pools, c.ID) != nil {
			continue // another call has adopted it
		}
		if c.branch != a.by.ID { // the run may have joined a fork's effect since the list was cached
			own, err := a.read(ctx, readRequest{ID: a.by.ID, Names: []string{c.Name}, NoValues: true})
			if err != nil {
				return err
			}
			if len(own.Steps) == 1 && own.Steps[0].TaskID == c.ID.String() {
				continue
			}
		}
		t, err := a.tasks.Task(ctx, c.ID.String(), 0)
		if err != nil && !isGone(err) {
			return err
		}
		if !stopped(&t) && t.State != "rolled_back" {
			return problem.StepDiffers.Errorf("the new step %.80q may repeat the identical effect %s of step %.80q, which a finished step, a child or a fork has called", n.Name, c.ID, c.Name).
				WithHint("if it is a further effect, give it a key; if you have moved the call, rename the step or child that contained it; in a fork, keep its name")
		}
	}
	return nil
}

func withoutNumbers(name string) string {
	return strings.Join(strings.FieldsFunc(name, func(r rune) bool { return unicode.IsDigit(r) || r == '~' }), "")
}

// hiddenEffects lists the effects that only the task's original and forks have and, if own is set, the task's own.
// Their names include those of the children above them.
func (a *adoption) hiddenEffects(ctx context.Context, own bool) (*pool, error) {
	key := poolKey{owner: a.by.ID, rewrites: a.self.Rewrites, epoch: a.by.Epoch, own: own}
	if p := a.Service.pools.get(key); p != nil {
		return p, nil
	}
	p, seen := &pool{byRequest: map[string][]*candidate{}}, map[ledger.TaskID]bool{}
	for roots := []ledger.TaskID{a.by.ID}; len(roots) > 0; roots = roots[1:] {
		if seen[roots[0]] {
			continue
		}
		seen[roots[0]] = true
		effects, relatives, err := a.effectsBelow(ctx, roots[0], seen)
		if err != nil {
			return nil, err
		}
		for _, c := range effects {
			if own || roots[0] != a.by.ID {
				p.byRequest[string(c.Request)] = append(p.byRequest[string(c.Request)], c)
			}
		}
		roots = append(roots, relatives...)
	}
	a.Service.pools.put(key, p)
	return p, nil
}

// effectsBelow returns the reached effects of a task and its nearest descendants, and the task's original and forks.
// It skips the children in seen, and adds the others to it.
func (a *adoption) effectsBelow(ctx context.Context, root ledger.TaskID, seen map[ledger.TaskID]bool) (effects []*candidate, relatives []ledger.TaskID, _ error) {
	queue := []childRow{{ID: root}}
	for i := 0; i < min(len(queue), maxSearchedTasks); i++ {
		rows, at, err := a.childrenOf(ctx, queue[i].ID)
		if err != nil && !isGone(err) {
			return nil, nil, err
		}
		if i == 0 {
			relatives = at.Relatives
		}
		for _, row := range rows {
			if row.Unreached || row.ID.IsZero() || seen[row.ID] {
				continue
			}
			seen[row.ID], row.Name = true, queue[i].Name+row.Name
			if row.Effect {
				effects = append(effects, &candidate{childRow: row, parent: queue[i].ID, branch: root})
			} else {
				queue = append(queue, childRow{ID: row.ID, Name: row.Name + "/"})
			}
		}
	}
	return effects, relatives, nil
}
