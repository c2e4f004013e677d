package agents

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// splitHeld separates the entries whose tasks the caller's agents may hold from the others. It
// returns the list itself and no errors if all are allowed. Otherwise refused has one element for each
// entry of the list, which is nil for an allowed one.
func splitHeld[T any](ctx context.Context, n *Agents, list []T, taskID func(*T) string) (allowed []T, refused []*api.Error) {
	if c := api.CallerOf(ctx); !c.Confined() {
		return list, nil
	}
	for i := range list {
		if err := n.Tenants.CheckHolder(ctx, taskID(&list[i])); err != nil {
			if refused == nil {
				refused, allowed = make([]*api.Error, len(list)), append(allowed, list[:i]...)
			}
			refused[i] = problem.From(err)
		} else if refused != nil {
			allowed = append(allowed, list[i])
		}
	}
	if refused == nil {
		return list, nil
	}
	return allowed, refused
}

// settleOwn is like [Agents.Settle], but rejects the tasks of fleets that the caller's agents do not serve.
func (n *Agents) settleOwn(ctx context.Context, agent string, list []api.Settlement) ([]api.SettleVerdict, error) {
	allowed, refused := splitHeld(ctx, n, list, func(s *api.Settlement) string { return s.TaskID })
	if refused == nil {
		return n.Settle(ctx, agent, list)
	}
	var settled []api.SettleVerdict
	if len(allowed) > 0 {
		var err error
		if settled, err = n.Settle(ctx, agent, allowed); err != nil {
			return nil, err
		}
	}
	verdicts := make([]api.SettleVerdict, len(list))
	for i, e := range refused {
		if e != nil {
			verdicts[i] = api.SettleVerdict{TaskID: list[i].TaskID, Error: e}
			n.stopRenewing(cmp.Or(list[i].AgentID, agent), api.Held{TaskID: list[i].TaskID, Epoch: list[i].Epoch}, e)
		} else {
			verdicts[i], settled = settled[0], settled[1:]
		}
	}
	return verdicts, nil
}

// claimOwn is like claimMany, but revokes the tasks of fleets that the caller's agents do not serve.
func (n *Agents) claimOwn(ctx context.Context, agent string, list []api.HeldClaim) []api.SessionEvent {
	allowed, refused := splitHeld(ctx, n, list, func(c *api.HeldClaim) string { return c.TaskID })
	for len(allowed) > 0 && n.reportStart(agent, &allowed[0]) {
		allowed = allowed[1:]
	}
	var lost []api.SessionEvent
	if len(allowed) > 0 {
		lost = n.claimMany(ctx, agent, allowed)
	}
	for i, e := range refused {
		if e != nil && n.stopRenewing(agent, list[i].Held, e) {
			lost = append(lost, api.SessionEvent{Type: "revoked", TaskID: list[i].TaskID, Epoch: list[i].Epoch, Reason: e.Code})
		}
	}
	return lost
}

// stopRenewing lets a lease expire if the error is final, and reports whether it is.
func (n *Agents) stopRenewing(agent string, h api.Held, e *api.Error) bool {
	if e.Retry != api.RetryNo {
		return false
	}
	if id, err := n.tasks.ValidateClaim(h.TaskID, agent, h.Epoch); err == nil {
		n.Holds.Abandon(id, agent, h.Epoch)
	}
	return true
}

// heldByPool returns the fleet of each task that an agent holds, by task ID. It returns nothing unless
// the agent is dedicated to the given fleet, and that fleet is a pool. If a shard is stalled, it returns
// the tasks of the other shards with the error.
func (n *Agents) heldByPool(ctx context.Context, pool, agent string) (map[string]string, error) {
	if len(n.fleets.ServedBy(pool)) == 0 {
		return nil, nil
	}
	if home, err := n.fleets.Home(ctx, agent); err != nil || home.Pool() != pool {
		return nil, err
	}
	held := map[string]string{}
	var incomplete error
	for shard := uint32(1); shard < n.Shards(); shard++ {
		if n.Stalled(shard) {
			incomplete = n.NoLeader(shard)
			continue
		}
		leases, err := route.QueryLeader(ctx, n.Router, shard, route.MethodLeasesOf, leasesOfRequest{shard, agent}, n.leasesOfHere)
		if err != nil {
			return nil, err
		}
		for _, l := range leases {
			fleet, err := n.tasks.FleetOf(ctx, l.ID.String())
			if err != nil {
				return nil, err
			}
			if n.eligibility.Serves(pool, fleet) && !n.selfDeclared(l.ID) {
				held[l.ID.String()] = fleet
			}
		}
	}
	return held, incomplete
}
