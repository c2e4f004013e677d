package fleet

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// Service stores fleet records and caches those of the local control replica.
type Service struct {
	r        *route.Router
	records  resource.Kind[api.Fleet]
	settings resource.Kind[api.FleetSettings]
	imposed  resource.Kind[struct{}] // see control.ImposedResource
	removed  resource.Kind[struct{}]
	pauses   resource.Kind[storedPause]

	loaded struct { // only the watchers of the control replica use it
		records []resource.Item[api.Fleet]
		err     error
		removed []resource.Item[struct{}]
		pauses  []resource.Item[storedPause]
	}
	paused              atomic.Pointer[pauses] // nil if there is none
	pausesMillis        atomic.Int64           // stored after paused
	clusterPauseIndexed atomic.Bool            // the watchers have seen the cluster pause
	pauseWatchers       []func()
	separateAdmins      atomic.Bool

	current      atomic.Pointer[snapshot]
	declaredOnly atomic.Bool
	watchers     []func()
	homes        sync.Map // agent ID → *cachedHome

	// The node sets these fields, because their services depend on this one.
	//
	// CheckRules validates the parts of a record that package rules interprets.
	CheckRules func(context.Context, *api.Fleet) error
	// UsageOf returns a fleet's use of its quota, or nil if it is unknown.
	UsageOf func(ctx context.Context, fleet string) *api.FleetUsage
	// HasTasks reports whether the cluster stores a task of a fleet.
	HasTasks func(ctx context.Context, fleet string) (bool, error)
	// HasKeys reports whether a keyed workflow of a fleet has a state, a message or a retained run.
	HasKeys func(ctx context.Context, fleet string) (bool, error)
	// FleetOfTask returns a task's fleet.
	FleetOfTask func(ctx context.Context, id string) (string, error)
	// SharedTokens returns the agent tokens that have no fleet.
	SharedTokens func(context.Context) ([]api.Token, error)
}

// snapshot is an immutable index of the fleet records.
type snapshot struct {
	all    []*api.Fleet // sorted by name
	byName map[string]*api.Fleet
	closed []string            // sorted
	served map[string][]string // by pool: the other fleets that it serves
}

// New returns the fleet service of r's node.
func New(r *route.Router, store *resource.Store) *Service {
	s := &Service{r: r, records: resource.NewKind[api.Fleet](store, control.FleetResource), settings: resource.NewKind[api.FleetSettings](store, "fleet_settings"),
		imposed: resource.NewKind[struct{}](store, control.ImposedResource), removed: resource.NewKind[struct{}](store, removedKind),
		pauses: resource.NewKind[storedPause](store, PauseKind)}
	s.current.Store(&snapshot{})
	s.records.Watch(func(all []resource.Item[api.Fleet], err error) {
		s.loaded.records, s.loaded.err = all, err
		s.reload()
	})
	s.removed.Watch(func(all []resource.Item[struct{}], _ error) {
		s.loaded.removed = all
		s.reload()
	})
	s.pauses.Watch(func(all []resource.Item[storedPause], _ error) {
		s.loaded.pauses = all
		s.reloadPauses()
		s.clusterPauseIndexed.Store(slices.ContainsFunc(all, func(x resource.Item[storedPause]) bool { return x.Value.Cluster }))
	})
	s.settings.Watch(func(all []resource.Item[api.FleetSettings], err error) {
		s.declaredOnly.Store(err != nil || len(all) > 0 && all[0].Value.RequireDeclared)
		s.separateAdmins.Store(len(all) > 0 && all[0].Value.SeparateAdmins)
	})
	return s
}

// reload replaces the snapshot. A fleet counts as closed if it is disabled or removed, or its record cannot be decoded.
func (s *Service) reload() {
	next := &snapshot{byName: map[string]*api.Fleet{}, served: map[string][]string{}}
	for _, item := range s.loaded.removed {
		next.byName[item.Fleet] = &api.Fleet{FleetID: item.Fleet, Closed: true}
	}
	for _, item := range s.loaded.records {
		f := fleetOf(item)
		if f.Disabled {
			f.Closed, f.Pools = true, nil
		}
		next.all, next.byName[f.FleetID] = append(next.all, &f), &f
	}
	if err := s.loaded.err; err != nil {
		s.r.Cfg.Logger.Error("cannot read a fleet record; treating the fleet as closed", "layer", "L7", "error", err)
		s.r.Control.View(func(c *control.Control) {
			for _, x := range c.Resources("fleet") {
				if next.byName[x.Fleet] == nil {
					next.byName[x.Fleet] = &api.Fleet{FleetID: x.Fleet, Closed: true}
				}
			}
		})
	}
	for name, f := range next.byName {
		if f.Closed {
			next.closed = append(next.closed, name)
		}
		for _, pool := range f.Pools {
			next.served[pool] = append(next.served[pool], name)
		}
	}
	slices.Sort(next.closed)
	s.current.Store(next)
	s.reloadPauses()
	for _, fn := range s.watchers {
		fn()
	}
}

func fleetOf(item resource.Item[api.Fleet]) api.Fleet {
	f := item.Value
	f.FleetID, f.Revision, f.UpdatedBy, f.UpdatedAt = item.Fleet, item.Revision, item.By, &item.UpdatedAt
	return f
}

// Watch calls fn after the records have changed. Services call it in their constructors, and fn
// must not block.
func (s *Service) Watch(fn func()) { s.watchers = append(s.watchers, fn) }

// Of returns a fleet's record, or nil if it has none. The caller must not modify the record.
func (s *Service) Of(name string) *api.Fleet { return s.current.Load().byName[name] }

// All returns all records, sorted by name. The caller must not modify them.
func (s *Service) All() []*api.Fleet { return s.current.Load().all }

// Closed returns the sorted names of the closed fleets. The caller must not modify the slice.
func (s *Service) Closed() []string { return s.current.Load().closed }

// IsClosed reports whether a fleet is closed.
func (s *Service) IsClosed(name string) bool {
	f := s.Of(name)
	return f != nil && f.Closed
}

// ServedBy returns the other fleets that name a fleet as a pool. The caller must not modify the slice.
func (s *Service) ServedBy(pool string) []string { return s.current.Load().served[pool] }

// Serves reports whether the agents dedicated to pool may receive a fleet's tasks. The empty pool
// stands for shared agents, which serve every open fleet.
func (s *Service) Serves(pool, fleet string) bool {
	f := s.Of(fleet)
	if pool == "" {
		return f == nil || !f.Closed
	}
	return pool == fleet || f != nil && slices.Contains(f.Pools, pool)
}

// Admit returns an error if a fleet is disabled, or if the cluster requires fleets to be declared and this one is not.
func (s *Service) Admit(ctx context.Context, name string) *api.Error {
	if s.HasPauses() && s.IsDisabled(name) {
		return problem.FleetDisabled.Errorf("fleet %s is disabled", name)
	}
	if !s.declaredOnly.Load() {
		return nil
	}
	err := s.r.CheckControl(ctx, func() error {
		if f := s.Of(name); s.declaredOnly.Load() && (name == control.EveryFleet || f == nil || f.Revision == 0) {
			return problem.FleetUndeclared(name)
		}
		return nil
	})
	if err != nil {
		return problem.From(err)
	}
	return nil
}

// SeparatesAdmins returns [api.FleetSettings].SeparateAdmins.
func (s *Service) SeparatesAdmins() bool { return s.separateAdmins.Load() }
