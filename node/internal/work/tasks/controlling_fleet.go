package tasks

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// ControllingFleet returns the fleet for a task whose caller can name none, or "" for the caller's usual fleet.
func (n *Tasks) ControllingFleet(ctx context.Context, s *api.TaskSpec) (fleet string, _ error) {
	caller, creator := api.CallerOf(ctx), api.CreatorOf(ctx)
	controlled := slices.DeleteFunc(n.fleetsWithControls(), func(f string) bool { return f == "" || f == api.DefaultFleet || !caller.Sees(f) })
	if caller.Fleet != "" || len(controlled) == 0 {
		return "", nil
	}
	if earlier, err := n.fleetOfKey(ctx, s, controlled); earlier != "" || err != nil {
		return earlier, err
	}
	for _, text := range append([]string{creator}, PossibleCreatorsOf(ctx)...) {
		id, invalid := ledger.ParseTaskID(text)
		if invalid != nil {
			continue
		}
		o, err := n.recordedOrigin(ctx, id)
		switch {
		case err != nil:
			return "", err
		case o.fleet == fleet || !slices.Contains(controlled, o.fleet):
		case text == creator:
			fleet = o.fleet
		default:
			return "", problem.CreatorAmbiguous.Errorf("the call does not say whether it is part of task %s, whose fleet has rules or a budget", id)
		}
	}
	return fleet, nil
}

// fleetsWithControls returns the fleets that have their own rule packs or budget.
func (n *Tasks) fleetsWithControls() []string {
	fleets := n.rules.FleetsWithPacks()
	n.Control.View(func(c *control.Control) {
		for _, b := range c.Budgets() {
			fleets = append(fleets, b.Fleet)
		}
	})
	return fleets
}

// fleetOfKey returns the fleet in which an earlier such request has used the key of s, or "".
func (n *Tasks) fleetOfKey(ctx context.Context, s *api.TaskSpec, controlled []string) (fleet string, _ error) {
	if s.IdempotencyKey == "" {
		return "", nil
	}
	page, err := n.Tasks(ctx, api.TaskFilter{Key: s.IdempotencyKey, Limit: api.MaxPage})
	for i := range page.Tasks {
		t := &page.Tasks[i]
		hasCreator := t.Provenance != nil && len(t.Provenance.Ancestors) > 0
		switch {
		case t.Action != s.Action || t.Target != s.Target:
		case t.FleetID == api.DefaultFleet:
			return t.FleetID, nil
		case hasCreator && !t.CreatedByStep && slices.Contains(controlled, t.FleetID) && !n.isFleetToken(t.SubmittedBy):
			fleet = t.FleetID
		}
	}
	return fleet, err
}

func (n *Tasks) isFleetToken(name string) (found bool) {
	n.Control.View(func(c *control.Control) {
		found = slices.ContainsFunc(c.Tokens(), func(t control.Token) bool { return t.Name == name && t.Fleet != "" })
	})
	return found
}
