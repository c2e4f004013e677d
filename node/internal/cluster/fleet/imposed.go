package fleet

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Change describes a write to a restriction that is set per fleet, with a default for the fleet *.
type Change struct {
	Fleet   string
	Setting string // name of the restriction; it is stored, so it must not change
	Remove  bool
	// MeetsDefault is true if the new value is at least as strict as the default.
	MeetsDefault bool
}

// Change calls write, unless the caller is a fleet's admin and a cluster administrator imposed the
// setting on the fleet, or a stricter default. It records the settings that cluster administrators write.
// Those written without authentication or before ledger format 3 are not protected.
func (s *Service) Change(ctx context.Context, c Change, write func() error) error {
	caller := api.CallerOf(ctx)
	if caller.Fleet == "" && !caller.Proven() && caller.Known != api.KnownSocket || s.r.FormatOf(spec.ControlShard) < ledger.Format3 {
		return write()
	}
	marks, err := s.imposed.List(ctx, "")
	if err != nil {
		return err
	}
	imposed := func(fleet string) bool {
		return slices.ContainsFunc(marks, func(x resource.Item[struct{}]) bool { return x.Fleet == fleet && x.Name == c.Setting })
	}
	if caller.Fleet != "" {
		if imposed(c.Fleet) || imposed(ledger.EveryFleet) && !c.Remove && !c.MeetsDefault {
			return problem.ManagedByCluster("the "+c.Setting+" of fleet", c.Fleet).WithHint("ask a cluster administrator to change it")
		}
		return write()
	}
	switch err = write(); {
	case err != nil:
	case c.Remove && imposed(c.Fleet):
		err = s.imposed.Delete(ctx, c.Fleet, c.Setting, resource.Any)
	case !c.Remove && !imposed(c.Fleet):
		_, err = s.imposed.Put(ctx, resource.Write[struct{}]{Fleet: c.Fleet, Name: c.Setting, Expect: resource.Any})
	}
	return err
}
