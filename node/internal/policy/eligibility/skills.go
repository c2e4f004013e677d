package eligibility

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/sched"
)

// SkillQuery asks which capabilities serve a fleet.
type SkillQuery struct {
	FleetID string
	Wanted  string // ACTION:TARGET; may be empty
}

// Skills is the response to a SkillQuery.
type Skills struct {
	Offered bool // a registered agent, in any state, can do the wanted capability; the other fields are then empty
	// Names lists the capabilities of the healthy agents, or of all if none is healthy. It omits agents that the caller may not see.
	Names   []string
	Default string // the fleet's default skill
}

var errNotOffered = errors.New("no agent offers the capability")

// Skills reads the capabilities that serve a fleet. Unlike an overview, the result is current and complete.
func (n *Service) Skills(ctx context.Context, q SkillQuery) (out Skills, err error) {
	caller := api.CallerOf(ctx)
	fleet := cmp.Or(q.FleetID, caller.Fleet, api.DefaultFleet)
	err = n.CheckControl(ctx, func() error {
		if q.Wanted == "" || !n.offers(fleet, q.Wanted) {
			return errNotOffered
		}
		return nil
	})
	if !errors.Is(err, errNotOffered) {
		return Skills{Offered: err == nil}, err
	}
	all, healthy := map[string]bool{}, map[string]bool{}
	for _, a := range n.Serving(fleet) {
		if caller.Sees(n.fleets.HomeOf(&a).Fleet) {
			for _, c := range a.Capabilities {
				if all[c.Action+":"+c.Target] = true; a.State == control.AgentHealthy {
					healthy[c.Action+":"+c.Target] = true
				}
			}
		}
	}
	if len(healthy) > 0 {
		all = healthy
	}
	if f := n.fleets.Of(fleet); f != nil {
		out.Default = f.DefaultSkill
	}
	out.Names = slices.Sorted(maps.Keys(all))
	return out, nil
}

// offers reports whether an agent that serves the fleet has a capability.
func (n *Service) offers(fleet, capability string) bool {
	var able []control.Agent
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if slices.ContainsFunc(a.Capabilities, func(k control.CapabilitySpec) bool {
				return sched.Matches([]string{k.Action + ":" + k.Target}, capability)
			}) {
				able = append(able, *a)
			}
		})
	})
	return slices.ContainsFunc(able, func(a control.Agent) bool { return n.Serves(n.fleets.HomeOf(&a).Pool(), fleet) })
}
