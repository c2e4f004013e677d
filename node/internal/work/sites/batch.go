package sites

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/work/steps"
)

// copyAll creates the copies of leased carriers or finds them by their keys, and suspends each carrier until its copy ends.
// A link's carriers and copies share one shard, because their keys have one scope. New copies are therefore queued in the
// order of the list.
func (e *end) copyAll(ctx context.Context, list []api.NewCopy) []api.LinkResult {
	type plan struct {
		request *api.NewCopy
		call    steps.ChildCall
		outcome *api.CopyOutcome
		denial  error
	}
	plans := forEach(list, func(c *api.NewCopy) plan {
		p := plan{request: c, denial: e.checkCarrier(ctx, c.TaskID)}
		if p.denial == nil {
			p.outcome, p.call.Err = e.attach(ctx, c, &p.call)
		}
		return p
	})
	var calls []*steps.ChildCall
	for i := range plans {
		if plans[i].call.Step.Task != nil {
			calls = append(calls, &plans[i].call)
		}
	}
	e.steps.CallChildren(ctx, e.agent, calls)
	return forEach(plans, func(p *plan) api.LinkResult {
		if p.denial != nil {
			return failure(p.denial)
		}
		return e.copyResult(ctx, p.request, p.outcome, p.call.Err)
	})
}

// readAll reads tasks that the link may hold, with one barrier for each shard that this node leads. Only a leader knows
// the leases. The function that it returns is [end.read] for those tasks.
func (e *end) readAll(ctx context.Context, ids []string) func(id string) (*api.Task, error) {
	replicas := route.CurrentReplicas(e.r)
	found := make(map[string]*api.Task, len(ids))
	for _, text := range ids {
		id, err := e.r.Limits.TaskID(text)
		if leader, _ := e.r.Leaders.Of(id.Shard()); err != nil || leader != e.r.ID.RaftID {
			continue
		}
		local := replicas.Context(ctx, id.Shard())
		if !api.IsStale(local) {
			continue
		}
		if t, err := e.read(local, text); err == nil && t.AwaitsLink { // a deposed leader shows no lease
			found[text] = t
		}
	}
	return func(id string) (*api.Task, error) {
		if t := found[id]; t != nil {
			return t, nil
		}
		return e.read(ctx, id)
	}
}

// carrierReads returns the context in which to read each finished carrier, with one barrier for each shard.
func carrierReads(ctx context.Context, replicas *route.Replicas, leases []api.Lease) map[string]context.Context {
	contexts := make(map[string]context.Context, len(leases))
	for i := range leases {
		l := &leases[i]
		contexts[l.TaskID] = ctx
		if l.KeptSteps != nil {
			id, _ := ledger.ParseTaskID(l.TaskID) // a node has rendered it
			contexts[l.TaskID] = replicas.Context(ctx, id.Shard())
		}
	}
	return contexts
}
