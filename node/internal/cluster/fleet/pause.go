package fleet

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A pause is one resource in the control shard, and changes no task. Shard leaders queue the tasks that it covers in a
// class that no agent takes. It therefore also covers later tasks, and survives failovers and backups.

// PauseKind is the resource kind of a pause.
const PauseKind = "pause"

// pauses is an immutable index of the stored pauses and the disabled fleets.
type pauses struct {
	all     []api.Pause
	byTask  map[ledger.TaskID]*api.Pause
	byFleet map[string][]*api.Pause // "" for all fleets
}

// reloadPauses runs when the pauses or the fleet records have changed.
func (s *Service) reloadPauses() {
	next := &pauses{byTask: map[ledger.TaskID]*api.Pause{}, byFleet: map[string][]*api.Pause{}}
	for _, f := range s.All() {
		if f.Disabled {
			next.all = append(next.all, api.Pause{FleetID: f.FleetID, PausedBy: f.DisabledBy, Reason: "it is disabled until quorate fleet enable"})
		}
	}
	for _, item := range s.loaded.pauses {
		p := pauseOf(item)
		for _, copied := range item.Value.Tasks {
			if id, err := ledger.ParseTaskID(copied); err == nil {
				next.byTask[id] = &p
			}
		}
		if item.Value.Cluster { // reports name it first
			next.all = slices.Insert(next.all, 0, p)
		} else {
			next.all = append(next.all, p)
		}
	}
	for i, p := range next.all {
		if id, err := ledger.ParseTaskID(p.TaskID); err == nil {
			next.byTask[id] = &next.all[i]
		} else {
			next.byFleet[p.FleetID] = append(next.byFleet[p.FleetID], &next.all[i])
		}
	}
	if len(next.all) == 0 {
		next = nil
	}
	if s.paused.Swap(next) != next {
		for _, fn := range s.pauseWatchers {
			fn()
		}
	}
	s.r.Control.View(func(c *control.Control) { s.pausesMillis.Store(c.NowMillis()) })
}

func pauseOf(item resource.Item[storedPause]) api.Pause {
	p := item.Value.Pause
	p.PausedAt = &item.UpdatedAt
	return p
}

// WatchPauses is like [Service.Watch], for the results of PauseOf.
func (s *Service) WatchPauses(fn func()) { s.pauseWatchers = append(s.pauseWatchers, fn) }

// HasPauses reports whether PauseOf can return a pause.
func (s *Service) HasPauses() bool { return s.paused.Load() != nil }

// PausesMillis returns the ledger time at which the local replica last changed or loaded its pauses. A later call of
// HasPauses reflects all changes up to that time.
func (s *Service) PausesMillis() int64 { return s.pausesMillis.Load() }

// HasTaskPauses reports whether tasks with the same fleet and capability can differ in their pauses.
func (s *Service) HasTaskPauses() bool {
	x := s.paused.Load()
	return x != nil && len(x.byTask) > 0
}

// HasFleetPauses reports whether a pause applies to a fleet, or to some of its capabilities.
func (s *Service) HasFleetPauses(fleet string) bool {
	x := s.paused.Load()
	return x != nil && len(x.byFleet[""])+len(x.byFleet[fleet]) > 0
}

// PausesTree reports whether a pause names a task, and therefore covers its descendants.
func (s *Service) PausesTree(taskID string) bool {
	id, err := ledger.ParseTaskID(taskID)
	x := s.paused.Load()
	return err == nil && x != nil && x.byTask[id] != nil
}

// PauseOf returns a pause that covers a task, or nil. It reads the local replica.
func (s *Service) PauseOf(b *task.Brief) *api.Pause {
	x := s.paused.Load()
	if x == nil {
		return nil
	}
	for _, fleet := range [...]string{"", b.Fleet} {
		for _, p := range x.byFleet[fleet] {
			if p.Capability == "" || covers(p.Capability, b.Capability) {
				return p
			}
		}
	}
	isCarrier := strings.HasPrefix(b.Capability, api.CarrierAction+":") // it reports a copy that was already running
	for id := range b.Lineage {
		if p := x.byTask[id]; p != nil && (p.Site == "" || !isCarrier) {
			return p
		}
	}
	return nil
}

// covers reports whether a pattern matches a capability in any case, with or without the qualifiers of its action.
func covers(p, capability string) bool {
	p, capability = strings.ToLower(p), strings.ToLower(capability)
	action, target, _ := strings.Cut(capability, ":")
	return pattern.Match(p, capability) || slices.ContainsFunc(task.CoveringActions(action), func(plain string) bool { return pattern.Match(p, plain+":"+target) })
}

// CheckPaused returns an error if a pause covers a task.
func (s *Service) CheckPaused(id ledger.TaskID, task *task.Spec) *api.Error {
	if !s.HasPauses() {
		return nil
	}
	if p := s.PauseOf(task.Brief(id)); p != nil {
		return problem.Paused.Errorf("%s", p.Describe())
	}
	return nil
}

// LocalPauses returns the pauses in the local replica that the caller may see.
func (s *Service) LocalPauses(ctx context.Context) []api.Pause {
	list, caller := []api.Pause{}, api.CallerOf(ctx)
	for _, p := range cmp.Or(s.paused.Load(), new(pauses)).all {
		if p.FleetID == "" || caller.Sees(p.FleetID) {
			list = append(list, p)
		}
	}
	return list
}

// Pauses is like LocalPauses, but reflects every acknowledged change.
func (s *Service) Pauses(ctx context.Context) (api.PauseList, error) {
	err := s.r.AwaitControl(ctx)
	return api.PauseList{Pauses: s.LocalPauses(ctx)}, err
}

func pauseName(p *api.Pause) string {
	if p.Cluster {
		return ClusterPauseID.Name
	}
	return cmp.Or(p.TaskID, strings.ToLower(p.Capability), "fleet")
}

func checkPause(p *api.Pause) *api.Error {
	_, _, malformed := api.SplitCapability(p.Capability)
	switch {
	case p.Cluster && p.FleetID+p.Capability+p.TaskID != "":
		return problem.BadParameter.Errorf("the cluster's pause cannot end for one fleet, capability or task").
			WithHint("a cluster administrator ends it with quorate resume; for another pause, give --fleet, --capability or --task")
	case p.Cluster:
	case p.FleetID+p.Capability+p.TaskID == "", p.Capability != "" && p.TaskID != "":
		return problem.BadParameter.Errorf("a pause needs a fleet, a capability, both, or a task").WithHint("to pause everything, use the capability *:*")
	case p.Capability != "" && malformed != nil:
		return problem.BadParameter.Errorf("capability %.80q must be ACTION:TARGET", p.Capability).WithHint("either part may contain *")
	case len(p.Reason) > MaxDescriptionBytes:
		return problem.PayloadTooLarge("the reason", len(p.Reason), MaxDescriptionBytes)
	case p.FleetID != "":
		return CheckName("fleet_id", p.FleetID)
	}
	return nil
}

// Pause stores a pause. When it returns, no reachable node grants a lease on a task that it covers.
func (s *Service) Pause(ctx context.Context, p api.Pause) (api.Pause, error) {
	if p.Cluster {
		return p, problem.BadParameter.Errorf("only quorate restore --paused pauses the cluster").WithHint("to pause all tasks, use the capability *:*")
	}
	if e := checkPause(&p); e != nil {
		return p, e
	}
	err := s.r.RequireFormat(ctx, ledger.Format4, "a pause")
	if err == nil && p.TaskID != "" {
		p.FleetID, err = s.FleetOfTask(ctx, p.TaskID)
	}
	if err != nil {
		return p, err
	}
	p.Site = ""
	p.PausedBy, p.PausedAt, p.Reason = ops.Actor(ctx, ""), nil, spec.SanitizeText(p.Reason)
	if _, err := s.pauses.Put(ctx, resource.Write[storedPause]{Fleet: p.FleetID, Name: pauseName(&p), Expect: resource.Any, Value: storedPause{Pause: p}}); err != nil {
		return p, err
	}
	s.r.Propagate(ctx)
	s.r.OutlastStaleReplicas(ctx)
	item, err := s.pauses.Get(ctx, p.FleetID, pauseName(&p))
	return pauseOf(item), err
}

// Resume deletes the pause with exactly the fleet, capability and task of p, and returns those that remain.
func (s *Service) Resume(ctx context.Context, p api.Pause) (api.PauseList, error) {
	if e := checkPause(&p); e != nil {
		return api.PauseList{}, e
	}
	items, err := s.pauses.List(ctx, p.FleetID)
	if err != nil {
		return api.PauseList{}, err
	}
	i := slices.IndexFunc(items, func(x resource.Item[storedPause]) bool {
		return x.Name == pauseName(&p) && (x.Fleet == p.FleetID || p.TaskID != "")
	})
	if i < 0 {
		e := problem.NoResource(control.ResourceID{})
		e.Detail = "there is no pause of " + p.Subject()
		return api.PauseList{}, e.WithHint("quorate pause --list shows the pauses; resume one with the options that created it")
	}
	if err := s.pauses.Delete(ctx, items[i].Fleet, items[i].Name, resource.Any); err != nil {
		return api.PauseList{}, err
	}
	s.r.Propagate(ctx)
	return s.Pauses(ctx)
}
