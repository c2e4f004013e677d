package limit

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const resourceKind = "limit"

// The range of a limit's window.
const (
	minWindow = 10 * time.Millisecond
	maxWindow = task.MaxLimitWindowMillis * time.Millisecond
)

// record is a limit as the control shard stores it.
type record struct {
	figures
	WrittenAs string `json:"written_as,omitempty"`
}

type figures struct {
	Running     int     `json:"running,omitempty"`
	RunningEach int     `json:"running_each,omitempty"`
	Starts      int     `json:"starts,omitempty"`
	StartsEach  int     `json:"starts_each,omitempty"`
	PerSeconds  float64 `json:"per_seconds,omitempty"`
	Unfinished  bool    `json:"unfinished,omitempty"`
}

func (f figures) check() *api.Error {
	for _, n := range []struct {
		field string
		value int
	}{{"running", f.Running}, {"running_each", f.RunningEach}, {"starts", f.Starts}, {"starts_each", f.StartsEach}} {
		if n.value < 0 || n.value > task.MaxLimitCount {
			return problem.InvalidLimit.Errorf("%s is %d; it must be between 1 and %d, or be omitted", n.field, n.value, task.MaxLimitCount)
		}
	}
	switch rate := f.Starts+f.StartsEach > 0; {
	case rate && f.PerSeconds == 0:
		return problem.InvalidLimit.Errorf("starts and starts_each require per_seconds (--per), the length of the window")
	case rate && !spec.Between(f.PerSeconds, minWindow, maxWindow):
		return problem.InvalidLimit.Errorf("per_seconds is %g; it must be between %g and %.0f", f.PerSeconds, minWindow.Seconds(), maxWindow.Seconds())
	case !rate && f.PerSeconds != 0:
		return problem.InvalidLimit.Errorf("per_seconds requires starts or starts_each")
	case f.Unfinished && f.Running+f.RunningEach == 0:
		return problem.InvalidLimit.Errorf("unfinished requires running or running_each")
	case f == figures{}:
		return problem.InvalidLimit.Errorf("the limit restricts nothing: running, running_each, starts and starts_each are all 0 or omitted")
	}
	return nil
}

// ruleOf returns the figures of a stored limit, which may be nil. A limit that cannot be decoded admits no task.
func ruleOf(x *control.Resource) task.LimitRule {
	var f figures
	if x == nil || json.Unmarshal(x.JSON, &f) != nil {
		return task.LimitRule{}
	}
	return task.LimitRule{Running: uint32(f.Running), RunningEach: uint32(f.RunningEach), Starts: uint32(f.Starts), StartsEach: uint32(f.StartsEach),
		WindowMillis: int64(math.Round(f.PerSeconds * 1000)), Unfinished: f.Unfinished}
}

func render(item resource.Item[record]) api.Limit {
	f := item.Value
	return api.Limit{Name: item.Name, FleetID: item.Fleet, Running: f.Running, RunningEach: f.RunningEach, Starts: f.Starts, StartsEach: f.StartsEach,
		PerSeconds: f.PerSeconds, Unfinished: f.Unfinished, WrittenAs: f.WrittenAs, UpdatedBy: item.By, UpdatedAt: &item.UpdatedAt}
}

func nameOf(fleet, name string) (task.LimitName, error) {
	n := task.LimitName{Fleet: cmp.Or(fleet, api.DefaultFleet), Name: name}
	if e := spec.CheckLimitName(problem.InvalidLimit.Errorf, n); e != nil {
		return n, e
	}
	return n, nil
}

// writtenAs has the values of [api.Limit].WrittenAs.
var writtenAs = map[ledger.Level]string{ledger.LevelApplication: api.RoleSubmitter, ledger.LevelFleet: api.RoleAdmin, ledger.LevelPlatform: api.RoleAdmin}

func hasCode(err error, code string) bool { return err != nil && problem.From(err).Code == code }

// Put creates or replaces a limit. The new figures apply to waiting tasks by the time it returns.
func (s *Service) Put(ctx context.Context, in api.Limit) (api.Limit, error) {
	name, err := nameOf(in.FleetID, in.Name)
	if err != nil {
		return api.Limit{}, err
	}
	want := figures{in.Running, in.RunningEach, in.Starts, in.StartsEach, in.PerSeconds, in.Unfinished}
	if e := want.check(); e != nil {
		return api.Limit{}, e
	}
	if want.Unfinished && s.r.FormatOf(spec.ControlShard) < ledger.Format5 {
		return api.Limit{}, problem.UpgradeNotFinished("a limit on unfinished tasks")
	}
	if e := s.fleets.Admit(ctx, name.Fleet); e != nil {
		return api.Limit{}, e
	}
	role := writtenAs[route.PrincipalOf(ctx).Level]
	err = s.change(ctx, name, func(old resource.Item[record]) error {
		if old.Value.figures == want && role != api.RoleAdmin { // an admin's write also protects the limit
			return nil
		}
		_, err := s.stored.Put(ctx, resource.Write[record]{Fleet: name.Fleet, Name: name.Name, Expect: old.Revision, Value: record{want, role}})
		return err
	})
	if err != nil {
		return api.Limit{}, err
	}
	item, err := s.stored.Get(ctx, name.Fleet, name.Name)
	return render(item), err
}

// Remove deletes a limit. The tasks that name it wait until it exists again.
func (s *Service) Remove(ctx context.Context, in Named) error {
	name, err := nameOf(in.FleetID, in.Name)
	if err != nil {
		return err
	}
	return s.change(ctx, name, func(old resource.Item[record]) error {
		return s.stored.Delete(ctx, name.Fleet, name.Name, old.Revision)
	})
}

// change calls write with the stored limit, which is zero if there is none, until no other write intervenes.
// It then copies the limit to its home shard.
func (s *Service) change(ctx context.Context, name task.LimitName, write func(old resource.Item[record]) error) error {
	ctx, cancel := s.r.WithCallTimeout(ctx)
	defer cancel()
	for {
		old, err := s.stored.Get(ctx, name.Fleet, name.Name)
		if err == nil || hasCode(err, "resource_not_found") {
			err = write(old)
		}
		if err == nil {
			return s.copyHome(ctx, name)
		}
		if !hasCode(err, "revision_conflict") || ctx.Err() != nil {
			return err
		}
	}
}

// copyHome gives a limit's home shard the figures that the control shard has now.
func (s *Service) copyHome(ctx context.Context, name task.LimitName) error {
	for !s.r.InSandbox() {
		if err := s.r.AwaitControl(ctx); err != nil {
			return err
		}
		put := &task.LimitPut{LimitName: name}
		s.r.Control.View(func(c *control.Control) {
			put.Rule, put.AsOf = ruleOf(c.Resource(control.ResourceID{Kind: resourceKind, Fleet: name.Fleet, Name: name.Name})), c.Head().Seq
		})
		switch a := s.r.Do(ctx, s.r.LimitShard(name), []ledger.Command{put})[0]; {
		case a.Err != nil:
			return problem.From(a.Err)
		case a.Outcome.Code == ledger.OK:
			return nil
		case a.Outcome.Code == ledger.UpgradeNotFinished:
			return problem.UpgradeNotFinished("a limit on unfinished tasks")
		case a.Outcome.Code != ledger.NotDue: // NotDue: a write to another limit overtook this one
			return problem.InvalidLimit.Errorf("limit %q: %s", name.Name, a.Outcome.Detail)
		}
	}
	return nil
}

// records returns the stored limits of a fleet, or of all fleets, that the caller may see.
func (s *Service) records(ctx context.Context, fleet string) ([]api.Limit, error) {
	items, err := s.stored.List(ctx, fleet)
	caller, list := api.CallerOf(ctx), []api.Limit{}
	for _, item := range items {
		if caller.Sees(item.Fleet) {
			list = append(list, render(item))
		}
	}
	return list, err
}
