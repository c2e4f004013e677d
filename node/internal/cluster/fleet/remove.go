package fleet

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// removedKind is the kind of the resources that keep a removed fleet closed until it is declared again, because its
// audit records remain.
const removedKind = "removed_fleet"

// stored returns a fleet's record, or a new one with the revision [resource.Create].
func (s *Service) stored(ctx context.Context, name string) (api.Fleet, error) {
	items, err := s.records.List(ctx, name)
	if len(items) == 0 {
		return api.Fleet{FleetID: name, Closed: s.IsClosed(name)}, err
	}
	return fleetOf(items[0]), err
}

// Disable stops a fleet: its tokens are rejected, it accepts nothing new, and its tasks do not start.
func (s *Service) Disable(ctx context.Context, name string) (api.Fleet, error) {
	return s.setDisabled(ctx, name, cmp.Or(api.CallerOf(ctx).Name, "an administrator"))
}

// Enable undoes Disable.
func (s *Service) Enable(ctx context.Context, name string) (api.Fleet, error) {
	return s.setDisabled(ctx, name, "")
}

func (s *Service) setDisabled(ctx context.Context, name, by string) (api.Fleet, error) {
	if e := CheckName("fleet_id", name); e != nil {
		return api.Fleet{}, e
	}
	if err := s.r.RequireFormat(ctx, ledger.Format4, "disabling a fleet"); err != nil {
		return api.Fleet{}, err
	}
	err := s.update(ctx, name, func(f *api.Fleet) bool {
		changes := f.Disabled != (by != "")
		f.Disabled = by != ""
		f.DisabledBy = by
		return changes
	})
	if err != nil {
		return api.Fleet{}, err
	}
	return s.Get(ctx, name)
}

// IsDisabled reports whether a fleet is disabled.
func (s *Service) IsDisabled(name string) bool {
	f := s.Of(name)
	return f != nil && f.Disabled
}

// Owned returns the objects that a purge of a fleet deletes, except for its record.
func (s *Service) Owned(ctx context.Context, name string) ([]control.OwnedObject, error) {
	all, err := s.Objects(ctx)
	return slices.DeleteFunc(all, func(x control.OwnedObject) bool {
		return x.Fleet != name || x.Kind() == control.FleetResource || shard.StoredKindNamed(x.Kind()).Purge == ledger.PurgeKeeps
	}), err
}

// Remove deletes a fleet's record. A closed or disabled fleet must be empty, and stays closed.
func (s *Service) Remove(ctx context.Context, name string) error {
	item, err := s.records.Get(ctx, name, name)
	if err != nil {
		return err
	}
	if item.Value.Closed || item.Value.Disabled {
		err = s.checkEmpty(ctx, name)
		if err == nil && s.r.FormatOf(spec.ControlShard) >= ledger.Format4 {
			_, err = s.removed.Put(ctx, resource.Write[struct{}]{Fleet: name, Name: name, Expect: resource.Any})
		}
	} else if _, missing := s.removed.Get(ctx, name, name); missing == nil {
		err = s.removed.Delete(ctx, name, name, resource.Any)
	}
	if err != nil {
		return err
	}
	if err := s.records.Delete(ctx, name, name, item.Revision); err != nil {
		return err
	}
	s.r.Propagate(ctx)
	return nil
}

func (s *Service) checkEmpty(ctx context.Context, name string) error {
	objects, err := s.Owned(ctx, name)
	if err != nil {
		return err
	}
	var kinds []string
	for _, x := range objects {
		if x.Kind() != control.ClassBlueprint { // a record neither protects nor restricts it
			kinds = append(kinds, x.Kind())
		}
	}
	hasTasks, tasksErr := s.HasTasks(ctx, name)
	if hasTasks {
		kinds = append(kinds, "task")
	}
	hasKeys, keysErr := s.HasKeys(ctx, name)
	if hasKeys {
		kinds = append(kinds, "key")
	}
	if len(kinds) > 0 {
		return problem.FleetInUse(name, slices.Compact(kinds))
	}
	return cmp.Or(tasksErr, keysErr)
}

// LeavePools removes a fleet from the pools of the others, so that a new fleet with its name does not serve them.
func (s *Service) LeavePools(ctx context.Context, name string) error {
	list, err := s.List(ctx)
	for _, f := range list.Fleets {
		if err != nil || !slices.Contains(f.Pools, name) {
			continue
		}
		err = s.update(ctx, f.FleetID, func(f *api.Fleet) bool {
			serves := slices.Contains(f.Pools, name)
			f.Pools = slices.DeleteFunc(f.Pools, func(pool string) bool { return pool == name })
			return serves
		})
	}
	return err
}
