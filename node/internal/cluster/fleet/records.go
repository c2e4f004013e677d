package fleet

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// Limits of a fleet record.
const (
	MaxListEntries      = 64 // of pools, auto-approval patterns and pinned packs, each
	MaxDescriptionBytes = 1024
	maxListedAgents     = 1000 // in the response to a close request
)

// settingsName is the name of the only resource of kind fleet_settings.
const settingsName = "cluster"

// CheckName returns an error unless name can be the name of a fleet.
func CheckName(field, name string) *api.Error {
	if name == "" || len(name) > spec.MaxNameBytes || pattern.Has(name) || name != strings.TrimSpace(name) {
		return problem.InvalidFleet.Errorf("%s %.80q must be 1 to %d bytes, without wildcards or surrounding spaces", field, name, spec.MaxNameBytes)
	}
	return cmp.Or(spec.CheckNames(field, name), spec.CheckText(field, name))
}

func checkDefaultSkill(skill string) *api.Error {
	if skill == "" {
		return nil
	}
	if action, target, err := api.SplitCapability(skill); err != nil || pattern.Has(action) || pattern.Has(target) && target != "*" || len(skill) > spec.MaxNameBytes {
		return problem.InvalidFleet.Errorf("default_skill %.80q must be ACTION:TARGET or ACTION:*, of at most %d bytes", skill, spec.MaxNameBytes)
	}
	return spec.CheckText("default_skill", skill)
}

func (s *Service) validate(ctx context.Context, f *api.Fleet) error {
	if f.FleetID == control.EveryFleet {
		if f.Closed || f.Weight != 0 || len(f.Pools)+len(f.PoolGrants)+len(f.PinnedPacks) > 0 || f.DefaultDataClass+f.DefaultSkill != "" {
			return problem.InvalidFleet.Errorf("the record named * can hold only auto_approve and quota; set everything else on each fleet")
		}
	} else if e := CheckName("fleet_id", f.FleetID); e != nil {
		return e
	}
	q := f.Quota
	switch {
	case f.Weight < 0 || f.Weight > sched.MaxFleetWeight:
		return problem.InvalidFleet.Errorf("weight %d must be between 1 and %d", f.Weight, sched.MaxFleetWeight)
	case q.MaxWaitingTasks < 0 || q.MaxWaitingBytes < 0 || q.MaxStepBytes < 0 || q.MaxStoredBytes < 0 || !(q.SubmitsPerSecond >= 0):
		return problem.InvalidFleet.Errorf("a quota is negative; use 0 for no limit")
	case max(len(f.Pools), len(f.PoolGrants), len(f.AutoApprove), len(f.PinnedPacks)) > MaxListEntries:
		return problem.InvalidFleet.Errorf("pools, pool_grants, auto_approve and pinned_packs may each have at most %d entries", MaxListEntries)
	case len(f.Description) > MaxDescriptionBytes:
		return problem.InvalidFleet.Errorf("description has %d bytes; the limit is %d", len(f.Description), MaxDescriptionBytes)
	case len(f.DefaultDataClass) > spec.MaxNameBytes:
		return problem.InvalidFleet.Errorf("default_data_class has %d bytes; the limit is %d", len(f.DefaultDataClass), spec.MaxNameBytes)
	}
	if e := cmp.Or(spec.CheckNames("default_data_class", f.DefaultDataClass), spec.CheckText("default_data_class", f.DefaultDataClass)); e != nil {
		return e
	}
	if q.MaxStoredBytes > 0 {
		if err := s.r.RequireFormat(ctx, ledger.Format4, "max_stored_bytes"); err != nil {
			return err
		}
	}
	if e := checkDefaultSkill(f.DefaultSkill); e != nil {
		return e
	}
	for i, pool := range f.Pools {
		if e := CheckName("pool", pool); e != nil {
			return e
		}
		if pool == f.FleetID || slices.Contains(f.Pools[:i], pool) {
			return problem.InvalidFleet.Errorf("pool %q is listed twice or is the fleet itself", pool)
		}
	}
	for _, grant := range f.PoolGrants {
		if _, _, err := api.SplitCapability(grant); err != nil || len(grant) > spec.MaxNameBytes {
			return problem.InvalidFleet.Errorf("pool grant %.80q must be ACTION:TARGET, where either part may contain *", grant)
		}
	}
	return s.CheckRules(ctx, f)
}

// Put creates or replaces a fleet's record.
func (s *Service) Put(ctx context.Context, f api.Fleet) (api.Fleet, error) {
	if err := s.validate(ctx, &f); err != nil {
		return api.Fleet{}, err
	}
	for {
		old, err := s.stored(ctx, f.FleetID)
		if err != nil {
			return api.Fleet{}, err
		}
		f.Disabled, f.DisabledBy = old.Disabled, old.DisabledBy
		switch err := s.store(ctx, f, cmp.Or(f.Revision, old.Revision)); {
		case err == nil:
			return s.Get(ctx, f.FleetID)
		case f.Revision != 0 || problem.From(err).Code != "revision_conflict":
			return api.Fleet{}, err
		}
	}
}

// update applies change to a fleet's record, and stores the result if change returns true. The caller has named no
// revision, so update starts again after a conflict, which may come from an earlier attempt of the same request.
func (s *Service) update(ctx context.Context, name string, change func(*api.Fleet) bool) error {
	for {
		f, err := s.stored(ctx, name)
		if err != nil || !change(&f) {
			return err
		}
		err = s.store(ctx, f, f.Revision)
		if err == nil || problem.From(err).Code != "revision_conflict" {
			return err
		}
	}
}

func (s *Service) store(ctx context.Context, f api.Fleet, expect uint64) error {
	name := f.FleetID
	f.FleetID, f.Revision, f.UpdatedBy, f.UpdatedAt, f.Usage = "", 0, "", nil, nil
	_, err := s.records.Put(ctx, resource.Write[api.Fleet]{Fleet: name, Name: name, Expect: expect, Value: f})
	if err == nil {
		s.r.Propagate(ctx)
	}
	return err
}

// Get returns a fleet's record and its usage.
func (s *Service) Get(ctx context.Context, name string) (api.Fleet, error) {
	item, err := s.records.Get(ctx, name, name)
	if err != nil {
		return api.Fleet{}, err
	}
	f := fleetOf(item)
	f.Usage = s.UsageOf(ctx, name)
	return f, nil
}

// List returns the records of the fleets that the caller may see, sorted by name.
func (s *Service) List(ctx context.Context) (api.FleetList, error) {
	caller := api.CallerOf(ctx)
	items, err := s.records.List(ctx, caller.Fleet)
	list := api.FleetList{Fleets: []api.Fleet{}}
	for _, item := range items {
		if caller.Sees(item.Fleet) {
			list.Fleets = append(list.Fleets, fleetOf(item))
		}
	}
	return list, err
}

// Close closes a fleet, creating its record if necessary, and lists the tokens and agents that lose access.
func (s *Service) Close(ctx context.Context, in api.CloseFleet) (api.FleetClosure, error) {
	out := api.FleetClosure{FleetID: in.FleetID, Agents: []string{}}
	if e := CheckName("fleet_id", in.FleetID); e != nil {
		return out, e
	}
	f, err := s.stored(ctx, in.FleetID)
	if err != nil {
		return out, err
	}
	if out.Tokens, err = s.SharedTokens(ctx); err != nil {
		return out, err
	}
	s.r.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			switch home := s.HomeOf(a); {
			case !home.Dedicated:
				if out.AgentCount++; len(out.Agents) < maxListedAgents {
					out.Agents = append(out.Agents, a.ID)
				}
			case s.Serves(home.Fleet, in.FleetID):
				out.Serving++
			}
		})
	})
	if !f.Closed && !in.DryRun {
		err := s.update(ctx, in.FleetID, func(f *api.Fleet) bool {
			wasOpen := !f.Closed
			f.Closed = true
			return wasOpen
		})
		if err != nil {
			return out, err
		}
		f.Closed = true
	}
	out.Closed = f.Closed
	return out, nil
}

// Settings returns the cluster-wide settings for fleets.
func (s *Service) Settings(ctx context.Context) (api.FleetSettings, error) {
	items, err := s.settings.List(ctx, "")
	if len(items) == 0 {
		return api.FleetSettings{}, err
	}
	return items[0].Value, err
}

// PutSettings replaces the cluster-wide settings for fleets.
func (s *Service) PutSettings(ctx context.Context, in api.FleetSettings) (api.FleetSettings, error) {
	_, err := s.settings.Put(ctx, resource.Write[api.FleetSettings]{Name: settingsName, Expect: resource.Any, Value: in})
	if err == nil {
		s.r.Propagate(ctx)
	}
	return in, err
}
