package schedule

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/schedule/cron"
)

const (
	upcomingTimes = 5
	// maxPageBytes ends a page of schedules with large tasks early.
	maxPageBytes = 4 << 20
	// maxCursors limits the cursors in one response of a peer.
	maxCursors = 200
)

// Get returns a schedule with its next and recent firings.
func (s *Service) Get(ctx context.Context, in Named) (api.Schedule, error) {
	x, err := s.find(ctx, idOf(in.FleetID, in.Name))
	if err != nil {
		return api.Schedule{}, err
	}
	return s.describe(ctx, []*control.Resource{x})[0], nil
}

// find returns a stored definition.
func (s *Service) find(ctx context.Context, key id) (x *control.Resource, _ error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	s.Control.View(func(c *control.Control) { x = c.Resource(key.resource()) })
	if x == nil {
		return nil, problem.NoResource(key.resource())
	}
	return x, nil
}

func (x id) resource() control.ResourceID {
	return control.ResourceID{Kind: control.ScheduleResource, Fleet: x.Fleet, Name: x.Name}
}

func (s *Service) catchUp(ctx context.Context) error {
	switch {
	case !s.HasControlReplica():
		return problem.NotThereYet.Errorf("this node has no replica of the control shard yet")
	case api.IsStale(ctx):
		return nil
	}
	return s.AwaitControl(ctx)
}

// List returns one page of the schedules that the caller may see.
func (s *Service) List(ctx context.Context, f api.ScheduleFilter) (page api.SchedulePage, err error) {
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return page, err
	}
	cursor, err := problem.OpenCursor(s.CursorKey, "schedules", f.Cursor)
	if err != nil {
		return page, err
	}
	if err := s.catchUp(ctx); err != nil {
		return page, err
	}
	caller, size := api.CallerOf(ctx), 0
	var found []*control.Resource
	for _, x := range s.stored() {
		key := x.Fleet + "\x00" + x.Name
		if key <= string(cursor.After) || f.FleetID != "" && x.Fleet != f.FleetID || !caller.Sees(x.Fleet) {
			continue
		}
		if len(found) == limit || size > maxPageBytes {
			page.NextCursor = cursor.Seal(s.CursorKey)
			break
		}
		found, size, cursor.After = append(found, x), size+len(x.JSON), []byte(key)
	}
	page.Schedules = s.describe(ctx, found)
	return page, nil
}

// count reads the local replica, which may be a moment behind.
func (s *Service) count(ctx context.Context) (n int, _ error) {
	caller := api.CallerOf(ctx)
	for _, x := range s.stored() {
		if caller.Sees(x.Fleet) {
			n++
		}
	}
	return n, nil
}

// describe joins definitions with their progress. If a shard does not respond, its schedules have a warning instead.
func (s *Service) describe(ctx context.Context, stored []*control.Resource) []api.Schedule {
	byShard := map[uint32][]id{}
	for _, x := range stored {
		key := id{x.Fleet, x.Name}
		byShard[key.shard(&s.Limits)] = append(byShard[key.shard(&s.Limits)], key)
	}
	var requests []cursorsRequest
	for shard, keys := range byShard {
		for some := range slices.Chunk(keys, maxCursors) {
			requests = append(requests, cursorsRequest{Shard: shard, Schedules: some})
		}
	}
	cursors, failed := s.cursors(ctx, requests)
	out, now := make([]api.Schedule, len(stored)), s.now()
	for i, x := range stored {
		one, e := decode(x)
		out[i] = one.settings(one.id)
		out[i].Author, out[i].UpdatedAt = one.Author.Name, spec.TimePtr(x.Millis)
		c := cursors[one.id]
		p, bad := readProgress(&c)
		switch err := failed[one.shard(&s.Limits)]; {
		case e != nil:
			out[i].Warning = e.Detail
		case bad != nil:
			out[i].Warning = bad.Detail
		case err != nil:
			out[i].Warning = "its progress is unknown: " + problem.From(err).Detail
		default:
			current := &plan{progress: p, now: now}
			current.adopt(one, s.cluster()) // the runner may be a moment behind the definition
			one.addProgress(&out[i], &current.progress, now)
		}
	}
	return out
}

// settings returns the fields of a schedule that a request states.
func (d *definition) settings(x id) api.Schedule {
	return api.Schedule{Name: x.Name, FleetID: x.Fleet, Cron: d.Cron, Zone: d.Zone, Task: d.Task, Overlap: d.Overlap, Missed: d.Missed, Paused: new(d.Paused)}
}

func (s *schedule) addUpcoming(out *api.Schedule, p *progress, now int64) {
	if s.Paused {
		return
	}
	for t := s.next(p, now, 0); t != cron.Never && len(out.Upcoming) < upcomingTimes; t = s.next(p, now, t) {
		out.Upcoming = append(out.Upcoming, s.local(t))
		out.NextAt = &out.Upcoming[0]
	}
}

func (s *schedule) addProgress(out *api.Schedule, p *progress, now int64) {
	s.addUpcoming(out, p, now)
	out.Counts = &p.Counts
	out.SkippedByRestore = s.describeSkipped(p.restoredSpans(), api.MaxSkippedTimes)
	for _, e := range p.Recent {
		f := api.Firing{At: s.local(e.At), Count: e.Count, AtLeast: e.AtLeast, Outcome: e.Outcome, TaskID: e.TaskID, Reason: e.Reason, Detail: e.Detail}
		if e.Count > 1 {
			f.FirstAt = new(s.local(e.First))
		}
		out.Recent = append(out.Recent, f)
	}
	switch {
	case s.Paused:
	case p.Rejection != "":
		out.Warning = "its last task was rejected: " + p.Rejection
	case p.Through > now+clockSlack && !p.inHole(now):
		out.Warning = fmt.Sprintf("the clock was set back, and the times up to %s have already had their outcome", s.local(p.Through).Format(time.RFC3339))
	}
}

// cursorsRequest asks a shard's leader for the cursors of some schedules, or for some failing ones.
type cursorsRequest struct {
	Shard     uint32 `json:"shard"`
	Schedules []id   `json:"schedules,omitempty"`
	Failing   bool   `json:"failing,omitempty"`

	FailedRuns bool `json:"failed_runs,omitempty"` // instead of the others; older releases return nothing
	Restored   bool `json:"restored,omitempty"`    // likewise
}

// storedCursor is a [task.ScheduleCursor] in a peer's response.
type storedCursor struct {
	Schedule id     `json:"schedule"`
	Version  uint64 `json:"version,omitempty"`
	State    []byte `json:"state,omitempty"`

	Failed   *failedRuns `json:"failed,omitempty"`
	Restored []span      `json:"restored,omitempty"`
}

// cursors sends the requests concurrently, and returns the cursors and the errors by shard.
func (s *Service) cursors(ctx context.Context, requests []cursorsRequest) (map[id]task.ScheduleCursor, map[uint32]error) {
	found, failed := map[id]task.ScheduleCursor{}, map[uint32]error{}
	var mu sync.Mutex
	var group contain.Group
	for _, q := range requests {
		group.Go(func() {
			list, err := route.Read(ctx, s.Router, q.Shard, route.MethodScheduleCursors, q, s.cursorsHere)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failed[q.Shard] = err
			}
			for _, c := range list {
				found[c.Schedule] = task.ScheduleCursor{Fleet: c.Schedule.Fleet, Name: c.Schedule.Name, Version: c.Version, State: c.State}
			}
		})
	}
	group.Wait()
	return found, failed
}

func (s *Service) cursorsHere(ctx context.Context, q cursorsRequest) (list []storedCursor, err error) {
	m, err := s.CurrentShard(ctx, q.Shard)
	if err != nil {
		return nil, err
	}
	if q.FailedRuns {
		return s.failedRunsHere(q.Shard, m), nil
	}
	if q.Restored {
		return restoredHere(m), nil
	}
	m.View(func(t *task.Tasks) {
		for _, x := range q.Schedules[:min(len(q.Schedules), maxCursors)] {
			c := t.ScheduleCursor(x.Fleet, x.Name)
			list = append(list, storedCursor{Schedule: x, Version: c.Version, State: c.State})
		}
		if q.Failing { // only their names: the caller reads the few that it reports
			for _, c := range t.ScheduleCursors() {
				if c.Failing {
					list = append(list, storedCursor{Schedule: id{c.Fleet, c.Name}})
				}
			}
		}
	})
	return list, nil
}

// OriginOf returns the schedule and the time that created a task, or nil.
func OriginOf(t *api.Task) *api.ScheduledTime {
	var origin struct{ Schedule *api.ScheduledTime }
	if !strings.HasPrefix(t.IdempotencyKey, "schedule:") || json.Unmarshal(t.Context, &origin) != nil {
		return nil
	}
	return origin.Schedule
}

// maxReported is the number of failing schedules that the health check describes in each fleet.
const maxReported = 3

// Check reports the schedules whose last task was rejected, whose runs keep failing, or whose times a restore has skipped.
// A cluster without schedules has no such check.
func (s *Service) Check(ctx context.Context, add route.AddCheck) {
	caller := api.CallerOf(ctx)
	all := slices.DeleteFunc(s.stored(), func(x *control.Resource) bool { return !caller.Sees(x.Fleet) })
	if len(all) == 0 {
		return
	}
	var requests []cursorsRequest
	for shard := uint32(1); shard < s.FoundingShards; shard++ {
		if leader, _ := s.Leaders.Of(shard); leader != 0 {
			requests = append(requests, cursorsRequest{Shard: shard, Failing: true})
		}
	}
	ctx, cancel := s.WithPeerTimeout(ctx, time.Second)
	defer cancel()
	cursors, failed := s.cursors(ctx, requests)
	runsFail := s.checkRuns(ctx, all, requests, add)
	skipped := s.checkRestored(ctx, all, requests, add)
	total, silent := len(all), int(s.FoundingShards)-1-len(requests)+len(failed)
	failing := slices.DeleteFunc(all, func(x *control.Resource) bool {
		if _, ok := cursors[id{x.Fleet, x.Name}]; !ok {
			return true
		}
		one, _ := decode(x)
		return one.Paused
	})
	byFleet := map[string][]*control.Resource{}
	for _, x := range failing {
		byFleet[x.Fleet] = append(byFleet[x.Fleet], x)
	}
	for _, fleet := range slices.Sorted(maps.Keys(byFleet)) {
		list := byFleet[fleet]
		var reasons []string
		for _, x := range s.describe(ctx, list[:min(len(list), maxReported)]) {
			reasons = append(reasons, fmt.Sprintf("%s in fleet %s: %s", x.Name, x.FleetID, x.Warning))
		}
		hint := "correct the rule, quota or task, or pause the schedule; quorate schedule get " + advice.Quote(list[0].Name) + advice.Flag("fleet", fleet) + " lists the rejected times"
		add.In(fleet)(route.LayerCoordination, "schedules", route.CheckWarn, hint, "%d of %d schedules cannot submit their tasks; %s", len(list), total, strings.Join(reasons, "; "))
	}
	switch {
	case silent > 0:
		add(route.LayerCoordination, "schedules", route.CheckWarn, "restore the shards' quorum; their schedules do not fire until then", "%d task shards did not report their schedules", silent)
	case len(failing) == 0 && !runsFail && !skipped:
		add(route.LayerCoordination, "schedules", route.CheckOK, "", "schedules: %d, none with a rejected last task", total)
	}
}
