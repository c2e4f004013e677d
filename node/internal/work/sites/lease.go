package sites

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/dispatch"
)

// Lease waits for outbound tasks or carriers, and leases them until the link reports.
func (s *Service) Lease(ctx context.Context, in api.LinkLeaseRequest) (api.LinkLeases, error) {
	ctx, e, err := s.admit(ctx, &in.LinkRef)
	if err != nil {
		return api.LinkLeases{}, err
	}
	if err := e.limitResponse(in.MaxKiB); err != nil {
		return api.LinkLeases{}, err
	}
	if in.MaxKiB > 0 && in.WaitSeconds == 0 {
		in.WaitSeconds = api.LinkPollWait.Seconds()
	}
	request := api.LeaseRequest{AgentID: e.agent, Max: in.Max, WaitSeconds: in.WaitSeconds}
	if err := dispatch.CheckLeaseRequest(&request); err != nil {
		return api.LinkLeases{}, err
	}
	request.WaitSeconds = min(request.WaitSeconds, 2*s.r.Cfg.AgentInterval.Seconds()) // three silent intervals mean offline
	var closing []api.Held
	if in.Close != nil {
		closing = *in.Close
	}
	if unclosed, err := e.closeFirst(ctx, closing); unclosed != nil || err != nil {
		return api.LinkLeases{Unclosed: unclosed}, err
	}
	if in.Carriers {
		return e.leaseCarriers(ctx, request)
	}
	return e.take(ctx, request, &in)
}

// lease waits for tasks with the given capabilities. Without any, or without room for a task, it only waits.
func (e *end) lease(ctx context.Context, request api.LeaseRequest, capabilities []string) ([]api.Lease, error) {
	if request.Max > 0 && len(capabilities) > 0 {
		outbound := capabilities[0] != carrierCapability(e.site)
		got, err := e.agents.Dispatcher.Lease(dispatch.WithSelection(ctx, dispatch.Selection{Capabilities: capabilities, InOrder: outbound}), request)
		return got.Tasks, err
	}
	if e.r.Closing() {
		return nil, problem.Draining()
	}
	over := time.NewTimer(time.Duration(request.WaitSeconds * float64(time.Second)))
	defer over.Stop()
	select {
	case <-over.C:
	case <-e.r.Leaving:
	case <-ctx.Done():
	}
	return nil, nil
}

func heldOf(leases []api.Lease) []api.Held {
	held := make([]api.Held, len(leases))
	for i := range leases {
		held[i] = api.Held{TaskID: leases[i].TaskID, Epoch: leases[i].Epoch}
	}
	return held
}

// take leases outbound tasks. It also returns when the link has missed a change.
func (e *end) take(ctx context.Context, request api.LeaseRequest, in *api.LinkLeaseRequest) (out api.LinkLeases, _ error) {
	if out.Declarations = e.changedDeclarations(in.Declarations); out.Declarations != nil {
		return out, nil
	}
	if e.Contested {
		return api.LinkLeases{Contested: true}, nil
	}
	e.confirmByPoll(in)
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	var watcher contain.Group
	watcher.Go(func() {
		defer stop()
		e.watch(waiting, in, &out)
	})
	got, err := e.leaseOutbound(waiting, request, in.PerCapability)
	stop()
	watcher.Wait()
	if len(got) == 0 {
		if out.Differs || out.Contested || out.Declarations != nil {
			err = nil
		}
		return out, err
	}
	out.Differs = false // the new leases may explain it
	if err := e.delegate(context.WithoutCancel(ctx), heldOf(got), nil); err != nil {
		return out, err
	}
	ids := make([]string, len(got))
	for i := range got {
		ids[i] = got[i].TaskID
	}
	for _, r := range e.fetch(ctx, ids) { // the link's next comparison finds a task that is missing here
		if r.Task != nil && r.Task.State == "" {
			out.Tasks = append(out.Tasks, *r.Task)
			out.Truncated = out.Truncated || r.Task.Copy == nil
		}
	}
	return out, nil
}

// watch returns when ctx ends, or when out has a change that the link does not know.
func (e *end) watch(ctx context.Context, in *api.LinkLeaseRequest, out *api.LinkLeases) {
	for first := true; route.Sleep(ctx, api.LinkWatchInterval); first = false {
		if out.Declarations = e.changedDeclarations(in.Declarations); out.Declarations != nil {
			return
		}
		if x := e.local(e.site); x != nil && x.Value.Contested {
			out.Contested = true
			return
		}
		if !first && !in.Watch {
			continue
		}
		if now, err := e.leases(ctx, false); err == nil && now.Digest != in.Digest {
			out.Differs = true
			return
		}
	}
}

// leaseCarriers leases the carriers that need a copy, or whose copy has ended.
func (e *end) leaseCarriers(ctx context.Context, request api.LeaseRequest) (api.LinkLeases, error) {
	until := time.Now().Add(time.Duration(request.WaitSeconds * float64(time.Second)))
	for {
		var got []api.Lease
		var err error
		interrupted := e.polls.run(ctx, e.site, func(ctx context.Context) {
			request.WaitSeconds = max(time.Until(until), 0).Seconds()
			got, err = e.lease(ctx, request, []string{carrierCapability(e.site)})
		})
		if len(got) > 0 {
			return e.deliverCarriers(ctx, got)
		}
		if !interrupted {
			return api.LinkLeases{}, err
		}
	}
}

// deliverCarriers delegates and describes leased carriers. It releases those that do not fit in the response.
func (e *end) deliverCarriers(ctx context.Context, got []api.Lease) (out api.LinkLeases, _ error) {
	if err := e.delegate(context.WithoutCancel(ctx), heldOf(got), nil); err != nil {
		return out, err
	}
	var size int
	var excess []api.Held
	got = slices.DeleteFunc(got, func(l api.Lease) bool {
		omitted := l.KeptSteps != nil && len(l.KeptSteps.Steps) == 0 && l.KeptSteps.More // its step did not fit in the lease
		if omitted {
			excess = append(excess, api.Held{TaskID: l.TaskID, Epoch: l.Epoch})
		}
		return omitted
	})
	reads := carrierReads(ctx, route.CurrentReplicas(e.r), got)
	for _, c := range slices.DeleteFunc(forEach(got, func(l *api.Lease) *api.LeasedCarrier { return e.describeCarrier(ctx, reads[l.TaskID], l) }), isNil) {
		e.fitOutcome(c.Outcome)
		if c.Outcome != nil {
			size += c.Outcome.Size()
		}
		if size > e.responseBytes() && c.Outcome != nil && len(out.Carriers) > 0 {
			excess = append(excess, api.Held{TaskID: c.CarrierID, Epoch: c.Epoch})
			continue
		}
		out.Carriers = append(out.Carriers, *c)
	}
	out.Truncated = len(excess) > 0
	e.settleCarriers(ctx, excess, api.Settlement{Verdict: api.VerdictRelease}) // otherwise the link's next comparison does that
	return out, nil
}

func isNil[T any](p *T) bool { return p == nil }

// describeCarrier reads the carrier with read, which is from [carrierReads] and current only for that shard.
// It returns nil if it cannot read the carrier. The link's next comparison then releases it.
func (e *end) describeCarrier(ctx, read context.Context, l *api.Lease) *api.LeasedCarrier {
	var in carrierInput
	_ = json.Unmarshal(l.Input, &in) // the link closes a carrier that names no task
	c := &api.LeasedCarrier{Carrier: api.Carrier{CarrierID: l.TaskID, CarrierInput: in.CarrierInput}, Epoch: l.Epoch}
	if in.Follows {
		return e.follow(ctx, c)
	}
	if l.KeptSteps == nil || len(l.KeptSteps.Steps) == 0 || l.KeptSteps.Steps[0].State == api.StepOpen {
		return c
	}
	t, err := e.tasks.Task(read, l.TaskID, 0)
	if err != nil {
		return nil
	}
	c.Outcome = e.outcomeOf(&l.KeptSteps.Steps[0], &t)
	if e.noteExpiry(ctx, &l.KeptSteps.Steps[0], c.Outcome) != nil {
		return nil
	}
	return c
}
