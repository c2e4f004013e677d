package steps

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"unicode"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/problem"
)

// checkAmbiguous rejects a new effect without a key if it may be a hidden one.
func (a *adoption) checkAmbiguous(ctx context.Context, n *task.NewStep, replaying bool) error {
	if replaying {
		if err := a.checkSkipped(ctx, n); err != nil {
			return err
		}
	}
	if a.forked.IsZero() {
		return nil
	}
	return a.checkForks(ctx, n)
}

// checkSkipped compares a call that new code has inserted with the effects that a replay skips.
func (a *adoption) checkSkipped(ctx context.Context, n *task.NewStep) error {
	twins, err := a.hiddenEffects(ctx, a.by.ID, true, n)
	inLoop := func(c *candidate) bool { return withoutNumbers(c.Name) == withoutNumbers(n.Name) }
	if len(twins) == 0 || slices.ContainsFunc(twins, inLoop) {
		return err
	}
	self, err := a.tasks.Task(ctx, a.by.ID.String(), 0)
	if err != nil {
		return err
	}
	for _, c := range twins {
		enclosed := strings.Contains(withoutPositions(c.Name), "/")
		checkpointed := self.Checkpoint != nil && c.ID.Millis() <= self.Checkpoint.SavedAt.UnixMilli()
		if enclosed || checkpointed {
			if err := a.rejectIfLive(ctx, n, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkForks compares a call with the effects of the task's counterparts in the other forks.
func (a *adoption) checkForks(ctx context.Context, n *task.NewStep) error {
	twins, err := a.hiddenEffects(ctx, a.forked, false, n)
	sameCall := func(c *candidate) bool {
		return strings.HasSuffix("/"+withoutPositions(c.Name), "/"+withoutPositions(n.Name))
	}
	if len(twins) == 0 || slices.ContainsFunc(twins, sameCall) {
		return err
	}
	own, _, err := a.childrenOf(ctx, a.by.ID) // it may have joined some since the list was cached
	if err != nil {
		return err
	}
	for _, c := range twins {
		counterpart := c.parent == c.branch
		if a.forked != a.by.ID {
			counterpart = bytes.Equal(c.parentPath, a.self.Path)
		}
		if counterpart && findPool(a.pools, c.ID) == nil && !slices.ContainsFunc(own, func(r childRow) bool { return r.ID == c.ID }) {
			if err := a.rejectIfLive(ctx, n, c); err != nil {
				return err
			}
		}
	}
	return nil
}

func (a *adoption) rejectIfLive(ctx context.Context, n *task.NewStep, c *candidate) error {
	t, err := a.tasks.Task(ctx, c.ID.String(), 0)
	if err != nil && !isGone(err) || stopped(&t) || t.State == "rolled_back" {
		return err
	}
	return problem.StepDiffers.Errorf("the new step %.80q may repeat the identical effect %s of step %.80q, which a finished step, a child or a fork has called", n.Name, c.ID, c.Name).
		WithHint("if it is a further effect, give it a key; if you have moved the call, rename the step or child that contained it; in a fork, keep its name")
}

func withoutPositions(name string) string { return position.ReplaceAllString(name, "$1") }

func withoutNumbers(name string) string {
	return strings.Join(strings.FieldsFunc(name, func(r rune) bool { return unicode.IsDigit(r) || r == '~' }), "")
}

// hiddenEffects returns the effects with the request of n: those below a task if own is set, and otherwise those that only
// its original and forks have. Their names include those of the children above them.
func (a *adoption) hiddenEffects(ctx context.Context, id ledger.TaskID, own bool, n *task.NewStep) ([]*candidate, error) {
	key := poolKey{owner: id, rewrites: a.self.Rewrites, epoch: a.by.Epoch, own: own}
	if p := a.Service.pools.get(key); p != nil {
		return p.byRequest[string(n.Request[:])], nil
	}
	p, seen := &pool{byRequest: map[string][]*candidate{}}, map[ledger.TaskID]bool{}
	for roots := []ledger.TaskID{id}; len(roots) > 0; roots = roots[1:] {
		if seen[roots[0]] {
			continue
		}
		seen[roots[0]] = true
		effects, relatives, err := a.effectsBelow(ctx, roots[0], seen)
		if err != nil {
			return nil, err
		}
		for _, c := range effects {
			if own || roots[0] != id {
				p.byRequest[string(c.Request)] = append(p.byRequest[string(c.Request)], c)
			}
		}
		if !own {
			roots = append(roots, relatives...)
		}
	}
	a.Service.pools.put(key, p)
	return p.byRequest[string(n.Request[:])], nil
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
				effects = append(effects, &candidate{childRow: row, parent: queue[i].ID, parentPath: at.Path, branch: root})
			} else {
				queue = append(queue, childRow{ID: row.ID, Name: row.Name + "/"})
			}
		}
	}
	return effects, relatives, nil
}
