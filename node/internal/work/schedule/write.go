package schedule

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// maxConflicts limits how often a write starts again because another one came first.
const maxConflicts = 16

func authorOf(ctx context.Context) author {
	c := api.CallerOf(ctx)
	admin := ops.HasScope(&c, ops.Operate) || ops.Unrestricted(&c)
	return author{Name: c.Name, Known: c.Known, Fleet: c.Fleet, level: cmp.Or(route.PrincipalOf(ctx).Level, ledger.LevelPlatform), Admin: admin,
		Shared: !admin && c.Fleet == "" && slices.Contains(c.Roles, api.RoleAgent)}
}

func idOf(fleet, name string) id { return id{cmp.Or(fleet, api.DefaultFleet), name} }

// Put creates or replaces a schedule. A request that matches the stored schedule changes nothing.
func (s *Service) Put(ctx context.Context, in api.Schedule) (api.Schedule, error) {
	in.FleetID = cmp.Or(in.FleetID, in.Task.FleetID)
	if err := ops.ScopeObject(ctx, &in.FleetID); err != nil {
		return api.Schedule{}, err
	}
	x, by := idOf(in.FleetID, in.Name), authorOf(ctx)
	in.FleetID = x.Fleet
	want, e := newDefinition(&in)
	if e == nil {
		e = s.tasks.CheckSpec(ctx, want.taskAt(x, time.Unix(s.now(), 0), &s.Limits))
	}
	if e != nil {
		return api.Schedule{}, e
	}
	provenance, e := s.tasks.ProvenanceIn(ctx, x.Fleet)
	if e != nil {
		return api.Schedule{}, e
	}
	want.Task.Customer, e = s.tasks.CustomerFor(ctx, provenance, want.Task.Customer)
	if e != nil {
		return api.Schedule{}, e
	}
	provenance.Customer = "" // the task states it, so that it cannot outlive a change
	return s.update(ctx, x, true, func(d *definition) (changed bool, err error) {
		if changed = !d.sameSettings(&want) || s.takesOver(ctx, x); changed {
			if err := d.addAuthor(ctx, &want, provenance); err != nil {
				return false, err
			}
			s.replace(d, &want, by)
		}
		if in.Paused == nil {
			return changed, nil
		}
		toggled, err := d.setPaused(x, by, *in.Paused, s.now())
		return changed || toggled, err
	})
}

// takesOver reports whether the schedule's owner has left, and the caller may take its place.
func (s *Service) takesOver(ctx context.Context, x id) (ok bool) {
	o := control.ResourceID{Kind: control.ScheduleResource, Fleet: x.Fleet, Name: x.Name}.Object()
	s.Control.View(func(c *control.Control) { ok = c.WriterLeft(o) && c.MayChange(o, new(route.PrincipalOf(ctx))) })
	return ok
}

// addAuthor adds the caller to the people behind the schedule's tasks. Whoever wrote the task stays its submitter.
func (d *definition) addAuthor(ctx context.Context, want *definition, caller ledger.Provenance) error {
	p, other := ledger.DecodeProvenance(d.Provenance), caller
	submitter, name := d.submitter().Name, api.CallerOf(ctx).Name
	if d.Generation == 0 || !d.sameTask(want) {
		p, other, submitter, name = other, p, name, submitter
	}
	if name != submitter && api.CallerOf(ctx).Known != api.KnownAddress || len(other.Requesters)+len(other.Creators) > 0 {
		p.Merge(&other, name)
	}
	if p.TooLarge() {
		return problem.InvalidSchedule.Errorf("the schedule has %d authors, which is the limit", ledger.MaxRequesters).WithHint("delete it and create it again")
	}
	d.Submitter, d.Provenance = submitter, p.Encode()
	return nil
}

// replace gives d, which is zero for a new schedule, the settings of want.
func (s *Service) replace(d, want *definition, by author) {
	now := s.now()
	if d.Generation == 0 {
		d.Generation, d.Cluster, d.Created = s.Random()>>12|1, s.cluster(), now
	} else if d.Cron != want.Cron || d.Zone != want.Zone {
		d.Replaced = new(d.timing)
	}
	if d.Cron != want.Cron || d.Zone != want.Zone {
		d.timing = timing{want.Cron, want.Zone, now}
	}
	d.Task, d.Overlap, d.Missed, d.Author = want.Task, want.Overlap, want.Missed, by
}

// checkRelease returns an error if the caller may not end the pause of the schedule, which has an owner of its own.
func (d *definition) checkRelease(x id, by author) error {
	if d.PausedByAdmin && by.level < max(d.PausedLevel, ledger.LevelFleet) {
		return problem.ScheduleProtected.Errorf("schedule %q was paused by an admin", x.Name).WithHint("ask an admin to run quorate schedule resume")
	}
	return nil
}

// setPaused does not change the author, so a worker can still update a schedule that an admin has paused.
func (d *definition) setPaused(x id, by author, paused bool, now int64) (changed bool, err error) {
	if d.Paused == paused {
		return false, nil
	}
	if err := d.checkRelease(x, by); err != nil {
		return false, err
	}
	d.Paused, d.PausedByAdmin, d.PausedLevel = paused, paused && by.Admin, by.level
	if !paused {
		d.Resumed = now
	}
	return true, nil
}

// Pause stops a schedule from firing.
func (s *Service) Pause(ctx context.Context, in api.ScheduleRef) (api.Schedule, error) {
	return s.toggle(ctx, in, true)
}

// Resume lets a schedule fire again, from the present on.
func (s *Service) Resume(ctx context.Context, in api.ScheduleRef) (api.Schedule, error) {
	return s.toggle(ctx, in, false)
}

func (s *Service) toggle(ctx context.Context, in api.ScheduleRef, paused bool) (api.Schedule, error) {
	x, by := idOf(in.FleetID, in.Name), authorOf(ctx)
	return s.update(ctx, x, false, func(d *definition) (bool, error) {
		if paused && d.Paused && by.Admin && by.level > d.PausedLevel { // the author must not be able to undo it
			d.PausedByAdmin, d.PausedLevel = true, by.level
			return true, nil
		}
		return d.setPaused(x, by, paused, s.now())
	})
}

// update applies change to a stored definition, or to a zero one if create is true and there is none.
func (s *Service) update(ctx context.Context, x id, create bool, change func(*definition) (bool, error)) (api.Schedule, error) {
	var item resource.Item[definition]
	err := retryConflicts(func() (err error) {
		if item, err = s.definitions.Get(ctx, x.Fleet, x.Name); err != nil && (!create || problem.From(err).Code != "resource_not_found") {
			return err
		}
		if changed, err := change(&item.Value); err != nil || !changed {
			return err
		}
		item.UpdatedAt = s.Cfg.Clock.Now().UTC().Truncate(time.Millisecond)
		writer := ctx
		if item.Value.Author.level == ledger.LevelUnknown { // replace has not run
			writer = route.KeepingOwner(ctx)
		}
		_, err = s.definitions.Put(writer, resource.Write[definition]{Fleet: x.Fleet, Name: x.Name, Expect: item.Revision, Value: item.Value})
		return err
	})
	if err != nil {
		return api.Schedule{}, err
	}
	out := item.Value.settings(x)
	out.Author, out.UpdatedAt = item.Value.Author.Name, &item.UpdatedAt
	if times, zone, e := item.Value.parse(); e == nil {
		now := s.now()
		(&schedule{definition: item.Value, times: times, zone: zone}).addUpcoming(&out, &progress{Through: now}, now)
	}
	return out, nil
}

func retryConflicts(write func() error) (err error) {
	for range maxConflicts {
		if err = write(); err == nil || problem.From(err).Code != "revision_conflict" {
			break
		}
	}
	return err
}

// Remove deletes a schedule. Its tasks are kept, and its shard's leader deletes its cursor.
func (s *Service) Remove(ctx context.Context, in Named) error {
	x := idOf(in.FleetID, in.Name)
	return retryConflicts(func() error {
		item, err := s.definitions.Get(ctx, x.Fleet, x.Name)
		if err == nil {
			err = item.Value.checkRelease(x, authorOf(ctx))
		}
		if err != nil {
			return err
		}
		return s.definitions.Delete(ctx, x.Fleet, x.Name, item.Revision)
	})
}
