package sites

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/sched"
)

// A link takes a task before a worker is ready for it, so the origin's queue no longer controls it. This file restores
// three properties of that queue: a capability delays no other, a pause holds, and a waiting task says why.

const (
	// maxSurveyed limits the capabilities with ready tasks that one shard reports.
	maxSurveyed = 1000
	// minSurveyInterval doubles up to [api.LinkWatchInterval] while no capability has both room and tasks.
	minSurveyInterval = 10 * time.Millisecond
)

// surveyRequest selects the ready tasks of a [survey].
type surveyRequest struct {
	Fleet    string   `json:"fleet"`
	Patterns []string `json:"patterns,omitempty"`
}

// survey describes a link's queues.
type survey struct {
	Ready  map[string]bool `json:"ready,omitempty"`  // capabilities with ready tasks; false if all of those are paused
	Held   map[string]int  `json:"held,omitempty"`   // by capability
	Paused []string        `json:"paused,omitempty"` // held tasks
}

func (e *end) survey(ctx context.Context, patterns []string) (survey, error) {
	all := survey{Ready: map[string]bool{}, Held: map[string]int{}}
	for _, shard := range e.taskShards() {
		q := leasesRequest{Shard: shard, Agent: e.agent, Survey: &surveyRequest{e.fleet, withVerifiers(patterns)}}
		some, err := route.QueryLeader(ctx, e.r, shard, route.MethodLinkLeases, q, e.leasesHere)
		if err != nil {
			return all, err
		}
		for capability, canStart := range some.Survey.Ready {
			all.Ready[capability] = all.Ready[capability] || canStart
		}
		for capability, n := range some.Survey.Held {
			all.Held[capability] += n
		}
		all.Paused = append(all.Paused, some.Survey.Paused...)
	}
	return all, nil
}

func (s *Service) surveyHere(table *lease.Table, agent string, q *surveyRequest) (linkLeases, error) {
	out := survey{Ready: map[string]bool{}, Held: map[string]int{}}
	if len(q.Patterns) > 0 {
		table.EachWaiting(func(_, _ int64) bool { return s.fleets.HasTaskPauses() }, func(b *task.Brief, _ int) {
			selected := s.fleets.Serves(q.Fleet, b.Fleet) && !eligibility.IsCarrier(b.Capability) && sched.Matches(q.Patterns, b.Capability)
			if selected && b.State == ledger.StateReady && len(out.Ready) < maxSurveyed {
				out.Ready[b.Capability] = out.Ready[b.Capability] || s.fleets.PauseOf(b) == nil
			}
		})
	}
	known := table.EachLease(agent, func(b *task.Brief, _ uint64) {
		if eligibility.IsCarrier(b.Capability) {
			return
		}
		out.Held[b.Capability]++
		if s.fleets.PauseOf(b) != nil {
			out.Paused = append(out.Paused, b.ID.String())
		}
	})
	if !known {
		return linkLeases{}, problem.ErrNotLeader
	}
	return linkLeases{Survey: out}, nil
}

// leaseOutbound waits for outbound tasks. A wildcard cannot exclude a full capability, so with perCapability it names
// the others that have tasks.
func (e *end) leaseOutbound(ctx context.Context, request api.LeaseRequest, perCapability bool) ([]api.Lease, error) {
	if !perCapability {
		return e.lease(ctx, request, withVerifiers(e.Outbound))
	}
	until := time.Now().Add(time.Duration(request.WaitSeconds * float64(time.Second)))
	for wait := minSurveyInterval; ; wait = min(2*wait, api.LinkWatchInterval) {
		request.WaitSeconds = wait.Seconds()
		got, err := e.leaseWithRoom(ctx, request)
		over := ctx.Err() != nil || !time.Now().Before(until)
		if len(got) > 0 || err != nil || over {
			return got, err
		}
	}
}

// leaseWithRoom leases tasks of the capabilities that have room. If there are none, it waits until a report may have made room.
func (e *end) leaseWithRoom(ctx context.Context, request api.LeaseRequest) ([]api.Lease, error) {
	untilReport, stop := e.reports.watch(ctx, e.site)
	defer stop()
	queues, err := e.survey(ctx, e.Outbound)
	if err != nil {
		return nil, err
	}
	var open []string
	roomFor := roomByCapability(queues.Held)
	for capability, canStart := range queues.Ready {
		if room := roomFor(capability); canStart && room > 0 && len(open) < api.MaxLinkCapabilities {
			open = append(open, capability)
			request.Max = min(request.Max, room)
		}
	}
	if len(open) == 0 {
		ctx = untilReport
	}
	return e.lease(ctx, request, open)
}

// reportSignals wakes the latest poll of a link whose window is full. A poll at another node waits for its next survey.
type reportSignals struct {
	bySite sync.Map // of *context.CancelFunc
}

// watch returns a context that ends with the site's next report.
func (r *reportSignals) watch(ctx context.Context, site string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	r.bySite.Store(site, &cancel)
	return ctx, func() {
		r.bySite.CompareAndDelete(site, &cancel)
		cancel()
	}
}

func (r *reportSignals) notify(site string) {
	found, _ := r.bySite.Load(site)
	if cancel, ok := found.(*context.CancelFunc); ok {
		(*cancel)()
	}
}

// roomByCapability returns how many more tasks of a capability a link may take. A capability never takes more than it
// leaves free, so that those without workers do not use up the link's total.
func roomByCapability(held map[string]int) func(capability string) int {
	free := api.MaxLinkHeldTotal
	for _, n := range held {
		free -= n
	}
	return func(capability string) int {
		return min(api.MaxLinkHeld-held[capability], (free-held[capability]+1)/2)
	}
}

// pausedTasks returns the held tasks that a pause covers. The link resumes all others, so a node that has yet to apply
// the link's pauses asks the shards' leaders too.
func (e *end) pausedTasks(ctx context.Context) ([]api.LinkBlocked, error) {
	current := e.fleets.PausesMillis() >= e.pausesMillis
	if current && !e.fleets.HasPauses() || !e.hasFormat7() {
		return nil, nil
	}
	queues, err := e.survey(ctx, nil)
	if err != nil || len(queues.Paused) == 0 {
		return nil, err
	}
	return []api.LinkBlocked{{Reason: "its copy starts no attempt until the pause ends", IDs: queues.Paused}}, nil
}

// pauseCopies replaces the link's pause. It names each carrier, which covers a copy that is created later, and each
// copy, which may be the child of an earlier carrier.
func (e *end) pauseCopies(ctx context.Context, p *api.CopyPause) error {
	if err := e.r.RequireFormat(ctx, ledger.Format7, "a pause across a link"); err != nil {
		return err
	}
	if len(p.CarrierIDs) > api.MaxLinkHeldTotal {
		return problem.BatchTooLarge.Errorf("the pause has %d carriers; the limit is %d", len(p.CarrierIDs), api.MaxLinkHeldTotal)
	}
	carriers, err := e.openCarriers(ctx)
	if err != nil {
		return err
	}
	wanted := slices.Sorted(slices.Values(p.CarrierIDs))
	carriers = slices.DeleteFunc(carriers, func(c carrier) bool {
		_, found := slices.BinarySearch(wanted, c.CarrierID)
		return !found
	})
	type found struct {
		id  string
		err error
	}
	var ids []string
	for i, copied := range forEach(carriers, func(c *carrier) (f found) {
		f.id, f.err = e.openCopyOf(ctx, c.CarrierID)
		return f
	}) {
		if copied.err != nil {
			return copied.err
		}
		ids = append(ids, carriers[i].CarrierID, copied.id) // each resource starts with a carrier, which no user pauses
	}
	return e.fleets.PauseCopies(ctx, e.fleet, e.site, ids)
}

// blockedCopies returns the carriers whose copies are ready, but have no worker or are paused here.
func (e *end) blockedCopies(ctx context.Context, carriers carriersByKey) (list []api.LinkBlocked, _ error) {
	if !e.hasFormat7() {
		return nil, nil
	}
	queues, err := e.survey(ctx, e.Inbound)
	if err != nil || len(queues.Ready) == 0 {
		return nil, err
	}
	offered := e.offeredCapabilities()
	for _, capability := range slices.Sorted(maps.Keys(queues.Ready)) {
		var blocked api.LinkBlocked
		switch {
		case !queues.Ready[capability]:
			blocked.Reason = "its copy is paused at " + e.name()
		case !sched.Matches(offered, capability):
			blocked.Reason = fmt.Sprintf("its copy waits for a worker: no healthy agent at %s can do %s", e.name(), capability)
		default:
			continue
		}
		action, target, _ := strings.Cut(capability, ":")
		ready := api.TaskFilter{FleetID: e.fleet, Action: action, Target: target, States: []string{ledger.StateReady.String()}, Brief: true}
		if err := e.eachTask(ctx, ready, func(t *api.Task) { blocked.IDs = append(blocked.IDs, e.carriersOf(ctx, t, carriers)...) }); err != nil {
			return nil, err
		}
		if len(blocked.IDs) > 0 {
			list = append(list, blocked)
		}
	}
	return list, nil
}

// offeredCapabilities returns those of the healthy agents that serve the link's fleet.
func (e *end) offeredCapabilities() (list []string) {
	for _, a := range e.eligibility.Serving(e.fleet) {
		if a.State != control.AgentHealthy {
			continue
		}
		for _, c := range a.Capabilities {
			list = append(list, c.Action+":"+c.Target)
		}
	}
	return list
}
