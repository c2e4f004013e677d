package sites

// A carry request does at the receiver what a link otherwise asks for in five requests: it closes earlier carriers, opens
// new ones, leases them, creates their copies, and leases them again with their outcomes. Invariants:
//
//   - It leaves only states that the separate requests leave too, so a link continues with those after any failure.
//   - It creates no copy after one that it could not lease the carrier of, so that the link can keep the order.
//   - Every carrier that it leases is suspended, released or in the response.

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	// newCarrierWait limits the wait for new carriers, which a poll at another node may have taken.
	newCarrierWait = time.Second
	// outcomeWait limits the wait for outcomes. The link sends no further upload in that time.
	outcomeWait = 500 * time.Millisecond
)

// acceptsCarry returns [api.LinkConnected].Carry.
func (s *Service) acceptsCarry() bool { return s.r.FormatOf(spec.ControlShard) >= ledger.Format8 }

// carrying is the state of one carry request.
type carrying struct {
	end     *end
	tasks   []api.CarriedTask
	results []api.LinkResult // one for each task
	leases  []api.Lease      // for the response
}

func (e *end) carry(ctx context.Context, closing []api.Held, list []api.CarriedTask, wait bool) (api.LinkResults, error) {
	carriers, err := carriersFor(list)
	if err != nil {
		return api.LinkResults{}, err
	}
	unclosed, err := e.closeFirst(ctx, closing)
	if err != nil {
		return api.LinkResults{}, err
	}
	resume := e.polls.suspend(e.site)
	defer resume()
	verdicts, err := e.submitCarriers(ctx, carriers)
	if err != nil {
		return api.LinkResults{}, err
	}
	c := carrying{end: e, tasks: list, results: make([]api.LinkResult, len(list))}
	var ready []string
	for i, v := range verdicts {
		suspended := v.State == ledger.StateSubmitted.String() // an earlier request has created its copy
		c.results[i] = api.LinkResult{CarrierID: v.TaskID, Error: v.Error, Uncopied: v.Error == nil && !suspended}
		if v.State == ledger.StateReady.String() {
			ready = append(ready, v.TaskID)
		}
	}
	c.leaseUntil(ctx, ready, newCarrierWait)
	if !wait {
		resume()
	}
	copied := c.copy(context.WithoutCancel(ctx)) // a lease that is not delegated would expire, and use an attempt
	if wait {
		c.leaseUntil(ctx, copied, outcomeWait)
	}
	out, err := c.respond(ctx)
	out.Unclosed = unclosed
	return out, err
}

// carriersFor validates the tasks of a carry request, and returns their carriers.
func carriersFor(list []api.CarriedTask) ([]api.NewCarrier, error) {
	carriers := make([]api.NewCarrier, len(list))
	for i := range list {
		t := &list[i]
		if api.ExactlyOnce(t.Task.Guarantee) || t.Payload != nil || t.Sizes != nil {
			return nil, problem.InvalidSite.Errorf("task %.40q is an effect, or lacks its payload; send it with open and copy instead of carry", t.TaskID)
		}
		carriers[i] = api.NewCarrier{CarrierInput: t.CarrierInput(), Priority: t.Task.Priority}
	}
	return carriers, nil
}

// leaseUntil leases carriers until it has those with the given IDs, or the time is over. Others may precede them in the queue.
func (c *carrying) leaseUntil(ctx context.Context, ids []string, wait time.Duration) {
	missing := make(map[string]bool, len(ids))
	for _, id := range ids {
		missing[id] = true
	}
	until := time.Now().Add(wait)
	for others := 0; len(missing) > 0 && others < lease.MaxLeases && time.Now().Before(until); {
		request := api.LeaseRequest{AgentID: c.end.agent, Max: min(len(missing)+others, lease.MaxLeases), WaitSeconds: max(time.Until(until), 0).Seconds()}
		got, _ := c.end.lease(ctx, request, []string{carrierCapability(c.end.site)}) // the link's poll gets the rest, or the error
		if len(got) == 0 {
			return
		}
		for i := range got {
			if !missing[got[i].TaskID] {
				others++
			}
			delete(missing, got[i].TaskID)
		}
		c.leases = append(c.leases, got...)
	}
}

// copy creates the copies of the leased carriers that have none, and returns the carriers that now wait for them.
func (c *carrying) copy(ctx context.Context) (suspended []string) {
	leased := make(map[string]*api.Lease, len(c.leases))
	for i := range c.leases {
		leased[c.leases[i].TaskID] = &c.leases[i]
	}
	var copies []api.NewCopy
	var results []*api.LinkResult
	for i := range c.results {
		r := &c.results[i]
		l := leased[r.CarrierID]
		if r.Uncopied && l == nil {
			break
		}
		if r.Uncopied && !hasStep(l) {
			copies = append(copies, api.NewCopy{Held: api.Held{TaskID: l.TaskID, Epoch: l.Epoch}, CopySpec: c.tasks[i].CopySpec})
			results = append(results, r)
		}
	}
	ended := map[string]bool{}
	for i, r := range c.end.copyAll(ctx, copies) {
		r.CarrierID = copies[i].TaskID
		*results[i] = r
		ended[r.CarrierID] = r.Outcome == nil
		if r.Outcome == nil && r.Error == nil {
			suspended = append(suspended, r.CarrierID)
		}
	}
	c.leases = slices.DeleteFunc(c.leases, func(l api.Lease) bool { return ended[l.TaskID] })
	return suspended
}

func hasStep(l *api.Lease) bool {
	return l.KeptSteps != nil && (len(l.KeptSteps.Steps) > 0 || l.KeptSteps.More)
}

// respond delivers the remaining leases. That of a task in the request goes into its result, which is shorter.
func (c *carrying) respond(ctx context.Context) (api.LinkResults, error) {
	delivered, err := c.end.deliverCarriers(ctx, c.leases)
	if err != nil {
		return api.LinkResults{}, err
	}
	own := make(map[string]*api.LinkResult, len(c.results))
	for i := range c.results {
		own[c.results[i].CarrierID] = &c.results[i]
	}
	out := api.LinkResults{Results: c.results}
	for _, leased := range delivered.Carriers {
		r := own[leased.CarrierID]
		if r == nil {
			out.Carriers = append(out.Carriers, leased)
			continue
		}
		r.Epoch = leased.Epoch
		if leased.Outcome != nil {
			r.Outcome = leased.Outcome
		}
	}
	return out, nil
}
