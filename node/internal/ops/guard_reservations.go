package ops

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

func (g *guard) Reserve(ctx context.Context, list []api.NewReservation, wait time.Duration) ([]api.Reservation, error) {
	for i := range list {
		if err := scopeFleet(ctx, &list[i].FleetID); err != nil {
			return nil, err
		}
		if err := CheckActAs(ctx, list[i].AgentID); err != nil {
			return nil, err
		}
	}
	return g.Backend.Reserve(ctx, list, wait)
}

func (g *guard) Reservations(ctx context.Context, f api.ReservationFilter) (api.ReservationPage, error) {
	if err := scopeFleet(ctx, &f.FleetID); err != nil {
		return api.ReservationPage{}, err
	}
	return g.Backend.Reservations(ctx, f)
}

func (g *guard) Reservation(ctx context.Context, id string, wait time.Duration) (api.Reservation, error) {
	if mine := api.CallerOf(ctx).Fleet; mine != "" {
		r, err := g.Backend.Reservation(ctx, id, 0) // check before waiting, so that the timing reveals nothing to another fleet
		if err == nil && r.FleetID != mine {
			err = problem.NoReservation(id)
		}
		if err != nil || wait == 0 {
			return r, err
		}
	}
	return g.Backend.Reservation(ctx, id, wait)
}

// checkReservationOwner returns an error unless the caller may act as the reservation's agent.
func (g *guard) checkReservationOwner(ctx context.Context, id string) error {
	if c := api.CallerOf(ctx); c.Fleet == "" && len(c.Agents) == 0 {
		return nil
	}
	r, err := g.Reservation(ctx, id, 0)
	if err != nil {
		return err
	}
	return CheckActAs(ctx, r.AgentID)
}

func (g *guard) RenewReservation(ctx context.Context, id string, r api.ReservationRenewal) (api.Reservation, error) {
	if err := g.checkReservationOwner(ctx, id); err != nil {
		return api.Reservation{}, err
	}
	return g.Backend.RenewReservation(ctx, id, r)
}

func (g *guard) Release(ctx context.Context, id, by, reason string) error {
	if err := g.checkReservationOwner(ctx, id); err != nil {
		if e := problem.From(err); e.Code == "reservation_not_found" {
			if _, err := g.Backend.Reservation(ctx, id, 0); err == nil || problem.From(err).Code != e.Code {
				return err // nil if it belongs to another fleet; it is not released
			}
			return g.Backend.Release(ctx, id, by, reason) // reports a malformed ID
		}
		return err
	}
	return g.Backend.Release(ctx, id, by, reason)
}

// Overrule requires that the caller may act as the leader, rather than as the reservation's agent.
func (g *guard) Overrule(ctx context.Context, id, leader string, term uint64, reason string) error {
	if err := CheckActAs(ctx, leader); err != nil {
		return err
	}
	if _, err := g.Reservation(ctx, id, 0); err != nil { // it may belong to another fleet
		return err
	}
	return g.Backend.Overrule(ctx, id, leader, term, reason)
}

// ReleaseAll skips the reservations of agents that the caller may not act as.
func (g *guard) ReleaseAll(ctx context.Context, f api.ReservationFilter, by, reason string) (api.Released, error) {
	if err := scopeFleet(ctx, &f.FleetID); err != nil {
		return api.Released{}, err
	}
	if f.AgentID != "" {
		if err := CheckActAs(ctx, f.AgentID); err != nil {
			return api.Released{}, err
		}
	}
	return g.Backend.ReleaseAll(ctx, f, by, reason)
}

func (g *guard) ReservationRule(ctx context.Context, fleet string) (api.ReservationRule, error) {
	if err := scopeFleet(ctx, &fleet); err != nil {
		return api.ReservationRule{}, err
	}
	return g.Backend.ReservationRule(ctx, fleet)
}

func (g *guard) SetReservationRule(ctx context.Context, r api.ReservationRule) (api.ReservationRule, error) {
	if err := scopeFleet(ctx, &r.FleetID); err != nil {
		return api.ReservationRule{}, err
	}
	return g.Backend.SetReservationRule(ctx, r)
}

func (g *guard) RemoveReservationRule(ctx context.Context, fleet, by string) error {
	if err := scopeFleet(ctx, &fleet); err != nil {
		return err
	}
	return g.Backend.RemoveReservationRule(ctx, fleet, by)
}
