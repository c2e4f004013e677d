package fleet

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// Change describes a write to a restriction that is set per fleet, with a default for the fleet *.
type Change struct {
	Setting ledger.Command // any command that sets it
	Remove  bool
	// MeetsDefault is true if the new value is at least as strict as the default.
	MeetsDefault bool
}

// Change calls write, unless that would override a stricter default that the caller may not change.
func (s *Service) Change(ctx context.Context, c Change, write func() error) error {
	o, level := control.ObjectOf(c.Setting), route.PrincipalOf(ctx).Level
	if !c.Remove && !c.MeetsDefault {
		if err := s.r.MayChange(ctx, o.Default()); err != nil {
			return err
		}
	}
	if err := write(); err != nil {
		return err
	}
	s.r.Propagate(ctx)
	mark, ok := o.ImposedMark()
	if !ok || level != ledger.LevelPlatform || s.r.FormatOf(spec.ControlShard) != ledger.Format3 {
		return nil
	}
	_, err := s.imposed.Put(ctx, resource.Write[struct{}]{Fleet: mark.Fleet, Name: mark.Name, Expect: resource.Any})
	if err != nil || !c.Remove {
		return err
	}
	return s.imposed.Delete(ctx, mark.Fleet, mark.Name, resource.Any)
}

// Objects returns the stored objects of all fleets.
func (s *Service) Objects(ctx context.Context) (list []control.OwnedObject, _ error) {
	err := s.r.AwaitControl(ctx)
	s.r.Control.View(func(c *control.Control) { list = c.Objects() })
	return list, err
}
