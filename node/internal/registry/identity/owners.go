package identity

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// An agent's key, certificate and permit belong to the agent's fleet. They outlive the registration, so
// the ledger also stores the fleet that owns the ID.

// home returns the fleet of an agent ID, whether or not the agent is registered.
func (n *Identities) home(c *control.Control, agent string) ops.Home {
	if a, ok := c.Agent(agent); ok {
		return n.fleets.HomeOf(&a)
	}
	if owner := c.Owner(agent); owner != "" {
		return ops.Home{Fleet: owner, Dedicated: true}
	}
	return ops.Home{Fleet: api.DefaultFleet}
}

// Visible reports whether a caller may see the objects that are stored under an agent ID.
func (n *Identities) Visible(c *control.Control, caller *api.Caller, agent string) bool {
	return !caller.Confined() || n.home(c, agent).VisibleTo(caller)
}

// Sees is like [Identities.Visible] for the caller in ctx. The local replica must have caught up.
func (n *Identities) Sees(ctx context.Context, agent string) (sees bool) {
	caller := api.CallerOf(ctx)
	n.Control.View(func(c *control.Control) { sees = n.Visible(c, &caller, agent) })
	return sees
}

// Manages returns the rule that the caller may change the objects of the agent in the field. For
// another fleet's agent, the error is missing(id). A fleet's token cannot change a shared agent, which
// also serves other fleets.
func Manages(field string, missing func(id string) *api.Error) ops.Rule {
	return ops.Of(field, func(ctx context.Context, t *ops.Table, agent string) error {
		caller := api.CallerOf(ctx)
		if !caller.Confined() {
			return nil
		}
		n, err := ops.Service[*Identities](t)
		if err == nil {
			err = n.AwaitControl(ctx)
		}
		if err != nil {
			return err
		}
		n.Control.View(func(c *control.Control) {
			switch home := n.home(c, agent); {
			case !home.VisibleTo(&caller) || !c.AgentIDInUse(agent):
				err = missing(agent)
			case caller.Fleet != "" && !home.Dedicated:
				err = problem.AgentNotDedicated(agent, caller.Fleet)
			}
		})
		return err
	})
}

// Claim makes a fleet the owner of an agent ID that is about to be registered. The empty fleet stands
// for a shared agent. Claim fails if an earlier agent outside the caller's fleets left a key, a certificate
// or a permit under that ID. The caller must have checked the access to a registered agent.
func (n *Identities) Claim(ctx context.Context, agent, fleet string) error {
	caller, owner, taken := api.CallerOf(ctx), "", false
	n.Control.View(func(c *control.Control) {
		owner = c.Owner(agent)
		if _, registered := c.Agent(agent); registered || !c.AgentIDInUse(agent) {
			return
		}
		_, hasKey := c.Identity(agent)
		taken = owner != "" && !caller.Sees(owner) || owner == "" && hasKey && caller.Fleet != ""
	})
	switch {
	case taken:
		return problem.AgentOfOtherFleet(agent)
	case owner == fleet:
		return nil
	}
	if err := n.RequireFormat(ctx, ledger.Format3, "agents that are dedicated to a fleet"); err != nil {
		return err
	}
	if e := spec.CheckBy(caller.Name); e != nil {
		return e
	}
	return n.CommitControl(ctx, &control.AgentOwner{Agent: agent, Fleet: fleet, By: caller.Name}, problem.RefusedChange)
}

// claimForKey checks that a confined caller may store a key under an agent ID, and makes the fleet of
// its token the ID's owner.
func (n *Identities) claimForKey(ctx context.Context, agent string) error {
	caller := api.CallerOf(ctx)
	if !caller.Confined() {
		return nil
	}
	home, err := n.fleets.CurrentHome(ctx, agent)
	switch {
	case err != nil:
		return err
	case caller.Fleet == "" && !n.Sees(ctx, agent), home.Fleet != "" && !home.VisibleTo(&caller):
		return problem.AgentOfOtherFleet(agent)
	case caller.Fleet == "":
		return nil
	case home.Fleet != "" && !home.Dedicated:
		return problem.AgentNotDedicated(agent, caller.Fleet)
	}
	return n.Claim(ctx, agent, caller.Fleet)
}
