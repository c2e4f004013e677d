package steps

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func isUndo(n task.NewStep) bool { return n.Kind == task.StepUndo }

// undoBefore returns the step that precedes steps[i] if it is the undo of that call, and otherwise nil.
func undoBefore(steps []task.NewStep, i int) *task.NewStep {
	if i == 0 || !isUndo(steps[i-1]) {
		return nil
	}
	call, _, _ := strings.Cut(steps[i-1].Name, api.UndoSuffix)
	if name := steps[i].Name; name != call && !strings.HasPrefix(name, call+"~") {
		return nil
	}
	return &steps[i-1]
}

// admitUndos applies the cluster's policy to the tasks of the undo steps of c, and stores each in its step.
func (s *Service) admitUndos(ctx context.Context, c *task.SaveSteps, asked []api.StepRequest) error {
	if !slices.ContainsFunc(c.Steps, isUndo) {
		return nil
	}
	have, err := s.read(ctx, readRequest{ID: c.ID, Names: namesOf(c), NoValues: true, Inherited: true})
	if err != nil {
		return err
	}
	for i := range c.Steps {
		if !isUndo(c.Steps[i]) {
			continue
		}
		s.tasks.ApplyDeclaration(have.Fleet, asked[i].Task)
		t, e := childSpec(c.ID, &asked[i], "", &have)
		if e != nil {
			return e
		}
		var policy api.RetryPolicy
		if t.RetryPolicy != nil {
			policy = *t.RetryPolicy
		}
		if policy.MaxRetries == nil {
			policy.MaxRetries = new(spec.UndoRetries)
		}
		t.RetryPolicy = &policy
		task, err := s.tasks.CheckUndo(tasks.WithParentClasses(ctx, have.Classes), c.ID, t, have.Salted)
		if err != nil {
			return inStep(c.Steps[i].Name, err)
		}
		c.Steps[i].Value = task.Append(nil)
	}
	return nil
}

// inStep adds the name of a step to an error.
func inStep(name string, err error) *api.Error {
	e := *problem.From(err)
	e.Detail = fmt.Sprintf("step %.80q: %s", name, e.Detail)
	return &e
}

// undone reports whether a rollback of steps has reached a task, which may have been evicted since.
func (s *Service) undone(ctx context.Context, id ledger.TaskID) (bool, error) {
	if !s.protocol3() {
		return false, nil
	}
	t, err := s.tasks.Task(spec.WithTombstones(ctx), id.String(), 0)
	if isGone(err) {
		return false, nil
	}
	return t.UndoCause != "", err
}

// keyRounds finds the keys of children whose earlier tasks were undone: KEY~2, then KEY~3 and so on. Every caller
// with that key arrives at the same one, so the work is repeated once.
type keyRounds map[int]keyRound

type keyRound struct {
	key     string
	retries int
}

// advanceKeys gives the next key to each child that was found undone, and reports whether there was one.
func (s *Service) advanceKeys(ctx context.Context, rounds keyRounds, specs []api.TaskSpec, children []tasks.Child) (advanced bool, _ error) {
	for i, child := range children {
		if child.RolledBack.IsZero() {
			continue
		}
		undone, err := s.undone(ctx, child.RolledBack)
		if err != nil {
			return false, err
		}
		if !undone {
			continue
		}
		r, found := rounds[i]
		if !found {
			r.key = specs[i].IdempotencyKey
			if !child.Effect { // the earlier task has KEY~2 as its own key after a retry
				r.key += "~1"
			}
		}
		r.retries++
		rounds[i] = r
		specs[i].IdempotencyKey = fmt.Sprintf("%s~%d", r.key, r.retries+1)
		advanced = true
	}
	return advanced, nil
}

// lostUndoneEffects counts the earlier effects of a call that were undone, and that their own shards have since lost.
// Their keys look unused, but the target knows them: under such a key, a verifier would find the undone effect and
// report the new one as done.
func (a *adoption) lostUndoneEffects(ctx context.Context, n *task.NewStep, keyed bool) (int, error) {
	lost := map[ledger.TaskID]bool{}
	for _, p := range a.pools {
		for _, c := range p.byRequest[string(n.Request[:])] {
			samePlace := task.OriginalName(c.Name) == n.Name && bytes.Equal(c.parentPath, a.self.Path)
			sameKey := keyed || samePlace
			if !c.Effect || !c.Undone || !sameKey {
				continue
			}
			_, err := a.tasks.Task(spec.WithTombstones(ctx), c.ID.String(), 0)
			if isGone(err) {
				lost[c.ID] = true
			} else if err != nil {
				return 0, err
			}
		}
	}
	return len(lost), nil
}

// skipLostRounds advances an effect's given key as [keyRounds] would have, if the lost effects still had their keys.
func (s *Service) skipLostRounds(ctx context.Context, t *api.TaskSpec, lost int) error {
	if lost == 0 {
		return nil
	}
	for key, round := t.IdempotencyKey, 2; ; round++ {
		id, err := s.taskWithKey(ctx, t)
		used := lost > 0
		if id.IsZero() {
			lost--
		} else if err == nil {
			used, err = s.undone(ctx, id)
		}
		if err != nil || !used {
			return err
		}
		t.IdempotencyKey = fmt.Sprintf("%s~%d", key, round)
	}
}
