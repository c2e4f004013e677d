package steps

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
)

// commitWithinQuota applies a step command if the values that it adds fit into the quota of the task's fleet. A person's
// answer is exempt.
func (s *Service) commitWithinQuota(ctx context.Context, id ledger.TaskID, c ledger.Command, commit func() error) error {
	operation, bytes := "", 0
	switch c := c.(type) {
	case *ledger.Signal:
		operation, bytes = "signal", len(c.Value)
	case *ledger.SaveSteps:
		operation = "save_steps"
		for i := range c.Steps {
			bytes += len(c.Steps[i].Value)
		}
	}
	tried := false
	err := s.tasks.WithinStepQuota(ctx, id, operation, int64(bytes), func() error { tried = true; return commit() })
	if save, ok := c.(*ledger.SaveSteps); ok && !tried && s.repeats(ctx, save) {
		return commit()
	}
	return err
}

// repeats reports whether all values of c are saved already, so that it needs no room.
func (s *Service) repeats(ctx context.Context, c *ledger.SaveSteps) bool {
	valued := ledger.SaveSteps{Steps: slices.DeleteFunc(slices.Clone(c.Steps), func(n ledger.NewStep) bool { return len(n.Value) == 0 })}
	have, err := s.read(ctx, readRequest{ID: c.ID, Names: namesOf(&valued), NoValues: true})
	return err == nil && len(have.Steps) == len(valued.Steps)
}
