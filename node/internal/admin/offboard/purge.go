package offboard

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// purge deletes a fleet with all that it owns. If it fails, the fleet stays disabled.
func purge(t *ops.Table, ctx context.Context, name string) (out api.ObjectList, _ error) {
	s, err := ops.Service[*Service](t)
	if err != nil {
		return out, err
	}
	if _, err := s.fleets.Get(ctx, name); err != nil {
		return out, problem.From(err).WithHint("check the name; quorate fleet disable declares a fleet that has no record")
	}
	if _, err := s.fleets.Disable(ctx, name); err != nil {
		return out, err
	}
	if err := s.purgeTasks(ctx, name); err != nil {
		return out, err
	}
	if out.Objects, err = s.ownedBy(ctx, name); err != nil {
		return out, err
	}
	for i := range out.Objects {
		if err := remove(ctx, t, &out.Objects[i]); err != nil {
			return out, err
		}
	}
	if err := s.fleets.LeavePools(ctx, name); err != nil {
		return out, err
	}
	return out, s.fleets.Remove(ctx, name)
}

// purgeTasks deletes a fleet's tasks and their pauses.
func (s *Service) purgeTasks(ctx context.Context, name string) error {
	if err := s.tasks.Purge(ctx, name); err != nil {
		return err
	}
	if has, err := s.tasks.HasTasks(ctx, name); err != nil {
		return err
	} else if has {
		return problem.FleetInUse(name, []string{"task"}).
			WithHint("their effects may have happened; list them with quorate task list --fleet %s, resolve them, and purge again", name)
	}
	for _, p := range s.fleets.LocalPauses(ctx) {
		if p.FleetID == name && p.PausedAt != nil {
			if _, err := s.fleets.Resume(ctx, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// ownedBy returns a fleet's objects and its dedicated agents.
func (s *Service) ownedBy(ctx context.Context, name string) ([]api.StoredObject, error) {
	owned, err := s.fleets.Owned(ctx, name)
	list := []api.StoredObject{}
	for i := range slices.Backward(owned) { // budgets before their credentials
		list = append(list, s.render(&owned[i]))
	}
	s.r.Control.View(func(c *ledger.Control) {
		c.EachAgent(func(_ int, a *ledger.Agent) {
			if s.fleets.HomeOf(a).Pool() == name {
				list = append(list, api.StoredObject{Kind: "agent", FleetID: name, Name: a.ID, Owner: api.Owner{Level: ledger.LevelApplication.String()}})
			}
		})
	})
	return list, err
}
