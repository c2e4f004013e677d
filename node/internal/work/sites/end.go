package sites

import (
	"context"
	"sync/atomic"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// end is this cluster's end of one link, for the duration of a request.
type end struct {
	*Service
	record
	site, fleet, agent string
	partBytes          int // from the request's max_kib; 0: the link reads no parts

	stoppedMillis int64 // the time that this request confirms, or 0; see cancellations.go
	pausesMillis  int64 // the time of the pauses that the link holds, or 0
}

func (s *Service) endOf(x *stored) *end {
	return &end{Service: s, record: x.Value, site: x.Name, fleet: x.Fleet, agent: AgentOf(x.Name)}
}

// admit checks a link's request, and records the contact. In the returned context, the link is the caller.
func (s *Service) admit(ctx context.Context, ref *api.LinkRef) (context.Context, *end, error) {
	check := func(x *stored) error {
		if err := checkRef(ctx, x, ref); err != nil || ref.Identity == nil {
			return err
		}
		return checkIdentity(x, ref.Identity)
	}
	x := s.local(ref.Site)
	if check(x) != nil { // the local replica may be behind
		var err error
		if x, err = s.current(ctx, ref.Site); err != nil {
			return ctx, nil, err
		}
		if err := check(x); err != nil {
			return ctx, nil, err
		}
	}
	e := s.endOf(x)
	if err := s.directory.CheckRuns(ctx, e.agent); err != nil {
		return ctx, nil, err
	}
	s.directory.Tracker.Seen(e.agent)
	if caller := api.CallerOf(ctx); !caller.Proven() || e.Approves && mayWaiveApproval(&caller) {
		caller.Name = e.agent
		ctx = api.WithCaller(ctx, caller)
	}
	return ctx, e, nil
}

// name returns what the other cluster calls this one.
func (e *end) name() string {
	if e.AtSite {
		return "site " + e.site
	}
	return "the hub"
}

// pools returns the other fleets whose agents run the link's copies.
func (e *end) pools() []string {
	if f := e.fleets.Of(e.fleet); f != nil {
		return f.Pools
	}
	return nil
}

// checkOutbound returns an error unless a task is in the link's fleet, or in one that uses it as a pool.
func (e *end) checkOutbound(ctx context.Context, id string) error {
	fleet, err := e.tasks.FleetOf(ctx, id)
	if err == nil && !e.fleets.Serves(e.fleet, fleet) {
		return problem.NoTask(id)
	}
	return err
}

// checkCarrier returns an error unless a task is in the link's fleet.
func (e *end) checkCarrier(ctx context.Context, id string) error {
	fleet, err := e.tasks.FleetOf(ctx, id)
	if err == nil && fleet != e.fleet {
		return problem.NoTask(id)
	}
	return err
}

// Exchange applies a batch of a link's requests.
func (s *Service) Exchange(ctx context.Context, in api.LinkExchange) (out api.LinkResults, err error) {
	ctx, e, err := s.admit(ctx, &in.LinkRef)
	if err != nil {
		return out, err
	}
	if err := e.limitResponse(in.MaxKiB); err != nil {
		return out, err
	}
	var closing []api.Held
	if len(in.Carry) > 0 {
		closing = in.Close
		in.Close = nil
	}
	lists, items := len(in.Upload)+len(in.Download), 0 // a part is sent alone
	for _, n := range []int{len(in.Fetch), len(in.Mark), len(in.Report), len(in.Declare), len(in.Open), len(in.Copy), len(in.Carry),
		len(in.Stop), len(in.Pause), len(in.Release), len(in.Close)} {
		lists += min(n, 1)
		items += n
	}
	switch {
	case lists != 1:
		return out, problem.InvalidSite.Errorf("the request has %d lists or parts; it must have one", lists)
	case items > api.MaxBatch:
		return out, problem.BatchTooLarge.Errorf("the request has %d items; the limit is %d", items, api.MaxBatch)
	}
	if err := e.resolveUploads(ctx, &in); err != nil {
		return out, err
	}
	switch {
	case len(in.Upload) > 0:
		return partResults(e.upload(ctx, &in.Upload[0]))
	case len(in.Download) > 0:
		return partResults(e.download(ctx, &in.Download[0]))
	case len(in.Fetch) > 0:
		out.Results = e.fetch(ctx, in.Fetch)
	case len(in.Mark) > 0:
		out.Results = forEach(in.Mark, func(h *api.Held) api.LinkResult { return failure(e.mark(ctx, h)) })
	case len(in.Report) > 0:
		out.Results = e.report(ctx, in.Report)
	case len(in.Declare) > 0:
		declared, err := s.tasks.Declarations.Declare(ctx, api.DeclareHandlersRequest{AgentID: e.agent, Declarations: in.Declare})
		return api.LinkResults{Results: make([]api.LinkResult, items), Warnings: declared.Warnings}, err
	case len(in.Open) > 0:
		out.Results, err = e.open(ctx, in.Open)
	case len(in.Copy) > 0:
		out.Results = e.copyAll(ctx, in.Copy)
	case len(in.Carry) > 0:
		return e.carry(ctx, closing, in.Carry, in.Wait)
	case len(in.Stop) > 0:
		out.Results = forEach(in.Stop, func(c *api.CopyStop) api.LinkResult { return failure(e.stop(ctx, c)) })
	case len(in.Pause) > 1:
		return out, problem.InvalidSite.Errorf("the request has %d pauses; it must have one", len(in.Pause))
	case len(in.Pause) > 0:
		out.Results = []api.LinkResult{failure(e.pauseCopies(ctx, &in.Pause[0]))}
	case len(in.Release) > 0:
		out.Results = e.settleCarriers(ctx, in.Release, api.Settlement{Verdict: api.VerdictRelease})
	default:
		out.Results = e.close(ctx, in.Close)
	}
	return out, err
}

// partResults returns the response to an upload or download. An error that may pass fails the request, so that the link
// repeats the part instead of abandoning the earlier ones.
func partResults(r api.LinkResult) (api.LinkResults, error) {
	if r.Error != nil && r.Error.Retry != api.RetryNo {
		return api.LinkResults{}, r.Error
	}
	return api.LinkResults{Results: []api.LinkResult{r}}, nil
}

// forEach calls fn for all items at once, so that their commands share log entries. A goroutine that has not blocked
// takes further items, because growing a new stack costs more than a local read.
func forEach[In, Out any](items []In, fn func(*In) Out) []Out {
	out := make([]Out, len(items))
	var calls contain.Group
	var taken atomic.Int64
	for range items {
		calls.Go(func() {
			for i := taken.Add(1) - 1; i < int64(len(items)); i = taken.Add(1) - 1 {
				out[i] = fn(&items[i])
			}
		})
	}
	calls.Wait()
	return out
}

// failure returns the result of an item that has nothing but an error, which may be nil.
func failure(err error) api.LinkResult { return api.LinkResult{Error: problem.FromOrNil(err)} }

// settle applies the settlements that are not nil, and stores their errors in results.
func (e *end) settle(ctx context.Context, list []*api.Settlement, results []api.LinkResult) {
	var batch []api.Settlement
	var at []int
	for i, s := range list {
		if s != nil {
			batch = append(batch, *s)
			at = append(at, i)
		}
	}
	if len(batch) == 0 {
		return
	}
	verdicts, err := e.agents.Settle(ctx, e.agent, batch)
	for k, i := range at {
		results[i] = failure(err)
		if err == nil {
			results[i].Error = verdicts[k].Error
		}
	}
}

// eachTask calls fn for the tasks that a filter selects.
func (e *end) eachTask(ctx context.Context, f api.TaskFilter, fn func(*api.Task)) error {
	f.Limit = api.MaxPage
	f.Newest = f.Brief // only such a list omits the payloads
	for {
		page, err := e.tasks.Tasks(ctx, f)
		for i := range page.Tasks {
			fn(&page.Tasks[i])
		}
		if f.Cursor = page.NextCursor; err != nil || f.Cursor == "" {
			return err
		}
	}
}

// taskShards returns the numbers of the task shards.
func (s *Service) taskShards() (list []uint32) {
	for shard := uint32(spec.ControlShard + 1); shard < s.r.Shards(); shard++ {
		list = append(list, shard)
	}
	return list
}
