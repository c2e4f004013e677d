package offboard

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// purge deletes a fleet with all that it owns, as [shard.StoredKinds] declares. It refuses before it changes anything
// if that would lose an undo or end a link. After a later failure, the fleet stays disabled.
func purge(t *ops.Table, ctx context.Context, name string) (out api.ObjectList, _ error) {
	s, err := ops.Service[*Service](t)
	if err != nil {
		return out, err
	}
	if err := s.disableForPurge(ctx, name); err != nil {
		return out, err
	}
	if s.r.FormatOf(spec.ControlShard) < ledger.Format6 {
		out.Warning = fmt.Sprintf("before format 6, a purge leaves rows that a later fleet of the same name would inherit, such as the keys of effects, messages and pitfalls; "+
			"do not reuse the name until you have upgraded, declared the fleet with `quorate fleet disable %s`, and purged it again", name)
	}
	if err := s.tasks.Purge(ctx, name); err != nil {
		return out, err
	}
	if out.Objects, err = s.ownedBy(ctx, name); err != nil {
		return out, err
	}
	if err := s.purgeObjects(ctx, t, name, out.Objects); err != nil {
		return out, err
	}
	if err := s.tasks.PurgeRows(ctx, name); err != nil {
		return out, err
	}
	if err := s.purgeControlRows(ctx, name); err != nil {
		return out, err
	}
	if err := s.fleets.LeavePools(ctx, name); err != nil {
		return out, err
	}
	return out, s.explainConflict(ctx, name, s.fleets.Remove(ctx, name))
}

// disableForPurge disables a fleet if it can be purged, and otherwise leaves it as it was.
func (s *Service) disableForPurge(ctx context.Context, name string) error {
	before, err := s.fleets.Get(ctx, name)
	if err != nil {
		return problem.From(err).WithHint("check the name; quorate fleet disable declares a fleet that has no record")
	}
	if err := s.checkPurge(ctx, name); err != nil || before.Disabled {
		return err
	}
	if _, err := s.fleets.Disable(ctx, name); err != nil {
		return err
	}
	refusal := s.checkPurge(ctx, name) // a handler may have saved an undo step in between
	if refusal != nil {
		_, err = s.fleets.Enable(ctx, name)
	}
	return cmp.Or(err, refusal)
}

func (s *Service) checkPurge(ctx context.Context, name string) error {
	if err := s.tasks.CheckPurge(ctx, name); err != nil {
		return err
	}
	if err := s.sites.CheckPurge(ctx, name); err != nil {
		return err
	}
	hasKeys, err := s.fleets.HasKeys(ctx, name)
	if err != nil || !hasKeys {
		return err
	}
	return s.r.RequireFormat(ctx, ledger.Format6, "purging a fleet with keyed workflows")
}

// purgeObjects deletes a fleet's objects, and marks them as deleted.
func (s *Service) purgeObjects(ctx context.Context, t *ops.Table, name string, objects []api.StoredObject) error {
	for i := range objects {
		var err error
		if shard.StoredKindNamed(objects[i].Kind).Purge == ledger.PurgeObject {
			err = remove(ctx, t, &objects[i])
		} else {
			err = s.deleteResource(ctx, &objects[i])
		}
		if err != nil {
			return err
		}
	}
	return s.deleteUnusedSuccessions(route.KeepingOwner(ctx))
}

// purgeControlRows deletes a fleet's other rows in the control shard, and marks the end of its audit records. The task
// shards must have written their last record about the fleet.
func (s *Service) purgeControlRows(ctx context.Context, name string) error {
	if s.r.FormatOf(spec.ControlShard) < ledger.Format6 {
		return nil
	}
	record, err := s.fleets.Get(ctx, name)
	if err != nil {
		return err
	}
	c := &control.PurgeControlRows{Fleet: name, Revision: record.Revision, By: api.CallerOf(ctx).Name}
	ends, err := s.audit.Ends(ctx)
	if err != nil {
		return err
	}
	for _, end := range ends[1:] {
		c.LastRecords = append(c.LastRecords, end.Seq)
	}
	err = s.r.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error {
		return problem.RefusedResource(control.ResourceID{Kind: control.FleetResource, Fleet: name, Name: name}, o)
	})
	return s.explainConflict(ctx, name, err)
}

// explainConflict replaces a conflict on a fleet's record with "not found" if another purge has removed the fleet. That
// may be an earlier attempt of the same request.
func (s *Service) explainConflict(ctx context.Context, name string, err error) error {
	if err == nil || problem.From(err).Code != "revision_conflict" {
		return err
	}
	if _, missing := s.fleets.Get(ctx, name); missing != nil && problem.From(missing).Status == http.StatusNotFound {
		return missing
	}
	return err
}

// deleteResource deletes a resource of any kind, even one that only a later release knows.
func (s *Service) deleteResource(ctx context.Context, x *api.StoredObject) error {
	err := resource.NewKind[struct{}](s.store, x.Kind).Delete(ctx, x.FleetID, x.Name, resource.Any)
	if err != nil && problem.From(err).Status != http.StatusNotFound {
		return err
	}
	x.Deleted = true
	return nil
}

// ownedBy returns a fleet's objects and its dedicated agents.
func (s *Service) ownedBy(ctx context.Context, name string) ([]api.StoredObject, error) {
	owned, err := s.fleets.Owned(ctx, name)
	list := []api.StoredObject{}
	for i := range slices.Backward(owned) { // budgets before their credentials
		list = append(list, s.render(&owned[i]))
	}
	s.r.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if s.fleets.HomeOf(a).Pool() == name {
				list = append(list, api.StoredObject{Kind: "agent", FleetID: name, Name: a.ID, Owner: api.Owner{Level: ledger.LevelApplication.String()}})
			}
		})
	})
	return list, err
}
