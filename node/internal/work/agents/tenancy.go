package agents

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// stamp sets a manifest's fleet from the caller's token, keys its command digest, and checks that the caller may register it.
func (n *Agents) stamp(ctx context.Context, m *api.Manifest) error {
	c := api.CallerOf(ctx)
	if err := ops.ScopeFleet(ctx, &m.FleetID); err != nil {
		return err
	}
	if err := n.KeyVersion(ctx, m); err != nil {
		return err
	}
	if m.Dedicated = m.Dedicated || c.Fleet != ""; m.Dedicated {
		m.FleetID = cmp.Or(m.FleetID, api.DefaultFleet)
		if e := fleet.CheckName("fleet_id", m.FleetID); e != nil {
			return e
		}
		if err := n.RequireFormat(ctx, ledger.Format3, "agents that are dedicated to a fleet"); err != nil {
			return err
		}
		if e := n.fleets.Admit(ctx, m.FleetID); e != nil {
			return e
		}
		if err := n.mayRun(&c, m.AgentID, ops.Home{Fleet: m.FleetID, Dedicated: true}); err != nil {
			return err
		}
	}
	if !c.Confined() {
		return nil
	}
	home, err := n.fleets.CurrentHome(ctx, m.AgentID)
	switch {
	case err != nil || home.Fleet == "":
		return err
	case c.Fleet == "" || home.Dedicated:
		return n.mayRun(&c, m.AgentID, home)
	case home.Fleet == api.DefaultFleet && n.isLost(m.AgentID), home.Fleet != api.DefaultFleet && home.Fleet == c.Fleet:
		return nil // a shared agent moves to a fleet's token
	}
	return problem.AgentOfOtherFleet(m.AgentID)
}

// HomeOf returns the home of an agent in its API form.
func HomeOf(a *api.Agent) ops.Home {
	return ops.Home{Fleet: cmp.Or(a.FleetID, api.DefaultFleet), Dedicated: a.Dedicated}
}

// PoolOf returns the fleet that an agent is dedicated to in the local replica, or "".
func (n *Agents) PoolOf(agent string) string { return n.fleets.LocalHome(agent).Pool() }

// AwaitAgent lets the local replica catch up if it lacks the agent, so that a new dedicated agent is
// not taken for a shared one.
func (n *Agents) AwaitAgent(ctx context.Context, agent string) error {
	_, err := n.fleets.Home(ctx, agent)
	return err
}

// commitRegistration claims the ID of a stamped manifest for its fleet, then registers the agent.
func (n *Agents) commitRegistration(ctx context.Context, c *ledger.AgentRegister, m *api.Manifest) route.CommandResult {
	if err := n.ClaimID(ctx, m.AgentID, ops.Home{Fleet: m.FleetID, Dedicated: m.Dedicated}.Pool()); err != nil {
		return route.CommandResult{Err: problem.From(err)}
	}
	cmds, affectsCertificate := n.registration(c, m)
	result := n.Do(ctx, spec.ControlShard, cmds)[0]
	if affectsCertificate && result.Err == nil { // no node may assign work by the old certificate once this returns
		n.Propagate(ctx)
	}
	return result
}

func (n *Agents) isLost(agent string) (lost bool) {
	n.Control.View(func(c *ledger.Control) {
		a, _ := c.Agent(agent)
		lost = a.State == ledger.AgentUnresponsive || a.State == ledger.AgentOffline
	})
	return lost
}

// mayRun returns an error unless a caller may receive all the work of an agent with the given home.
func (n *Agents) mayRun(c *api.Caller, agent string, home ops.Home) error {
	switch {
	case c.Fleet != "" && home.Fleet != c.Fleet:
		return problem.AgentOfOtherFleet(agent)
	case c.Fleet != "" && !home.Dedicated:
		return problem.AgentNotDedicated(agent, c.Fleet)
	case c.Fleet != "" || !home.Dedicated:
		return nil
	case !c.Sees(home.Fleet):
		return problem.FleetClosed(home.Fleet)
	}
	for _, served := range n.fleets.ServedBy(home.Fleet) {
		if !c.Sees(served) {
			return problem.AgentOfOtherFleet(agent)
		}
	}
	return nil
}

// CheckRuns returns an error unless the caller may run a registered agent: send its heartbeats, open
// its session, lease its tasks and deregister it.
func (n *Agents) CheckRuns(ctx context.Context, agent string) error {
	c := api.CallerOf(ctx)
	if !c.Confined() || agent == "" {
		return nil
	}
	return n.CheckControl(ctx, func() error {
		home := n.fleets.LocalHome(agent)
		if home.Fleet == "" {
			return problem.NoAgent(agent)
		}
		return n.mayRun(&c, agent, home)
	})
}

// runs returns the rule that the caller may run the agent in the field.
func runs(field string) ops.Rule {
	return ops.ByHandler.As(field).And(ops.Of(field, func(ctx context.Context, t *ops.Table, agent string) error {
		n, err := ops.Service[*Agents](t)
		if err != nil {
			return err
		}
		return n.CheckRuns(ctx, agent)
	}))
}

// splitHeld separates the entries whose tasks the caller's agents may hold from the others. It
// returns the list itself and no errors if all are allowed. Otherwise refused has one element for each
// entry of the list, which is nil for an allowed one.
func splitHeld[T any](ctx context.Context, n *Agents, list []T, taskID func(*T) string) (allowed []T, refused []*api.Error) {
	if c := api.CallerOf(ctx); !c.Confined() {
		return list, nil
	}
	for i := range list {
		if err := n.tenants.CheckHolder(ctx, taskID(&list[i])); err != nil {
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
	lost := n.claimMany(ctx, agent, allowed)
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
		n.Holds.Yield(id, agent, h.Epoch)
	}
	return true
}

// heldByPool returns the fleet of each task that an agent holds, by task ID. It returns nothing unless
// the agent is dedicated to the given fleet, and that fleet is a pool.
func (n *Agents) heldByPool(ctx context.Context, pool, agent string) (map[string]string, error) {
	if len(n.fleets.ServedBy(pool)) == 0 {
		return nil, nil
	}
	if home, err := n.fleets.Home(ctx, agent); err != nil || home.Pool() != pool {
		return nil, err
	}
	held := map[string]string{}
	for shard := uint32(1); shard < n.Shards; shard++ {
		leases, err := route.QueryLeader(ctx, n.Router, shard, route.MethodLeasesOf, leasesOfRequest{shard, agent}, n.leasesOfHere)
		if err != nil {
			return nil, err
		}
		for _, l := range leases {
			fleet, err := n.tasks.FleetOf(ctx, l.ID.String())
			if err != nil {
				return nil, err
			}
			if n.Serves(pool, fleet) && !n.selfDeclared(l.ID) {
				held[l.ID.String()] = fleet
			}
		}
	}
	return held, nil
}
