package node

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Reserve has files of a repository, or names, for agents alone: each gets an answer, in
// order. It waits up to wait for the turn of those that stand in line.
func (n *Node) Reserve(ctx context.Context, list []api.NewReservation, wait time.Duration) ([]api.Reservation, error) {
	return on(n, func(c *core) ([]api.Reservation, error) { return c.reserve.Hold(ctx, list, wait) })
}

// Reservation reads a reservation, after waiting up to wait for its turn.
func (n *Node) Reservation(ctx context.Context, id string, wait time.Duration) (api.Reservation, error) {
	return on(n, func(c *core) (api.Reservation, error) { return c.reserve.Reservation(ctx, id, wait) })
}

// Reservations lists reservations.
func (n *Node) Reservations(ctx context.Context, f api.ReservationFilter) (api.ReservationPage, error) {
	return on(n, func(c *core) (api.ReservationPage, error) { return c.reserve.Reservations(ctx, f) })
}

// RenewReservation has a reservation, or its place in line, last longer.
func (n *Node) RenewReservation(ctx context.Context, id string, r api.ReservationRenewal) (api.Reservation, error) {
	return on(n, func(c *core) (api.Reservation, error) { return c.reserve.Renew(ctx, id, r) })
}

// Cutoff returns a value for [api.CutoffHeader]. Calls within the process need none.
func (n *Node) Cutoff(ctx context.Context, s api.CutoffScope) (api.Cutoff, error) {
	return on(n, func(c *core) (api.Cutoff, error) { return c.reserve.ReadCutoff(ctx, s) })
}

// Release ends a reservation.
func (n *Node) Release(ctx context.Context, id, by, reason string) error {
	_, err := on(n, func(c *core) (struct{}, error) { return struct{}{}, c.reserve.Release(ctx, id, by, reason) })
	return err
}

// ReleaseAll ends the reservations of an agent, a task or a session.
func (n *Node) ReleaseAll(ctx context.Context, f api.ReservationFilter, by, reason string) (api.Released, error) {
	return on(n, func(c *core) (api.Released, error) { return c.reserve.ReleaseAll(ctx, f, by, reason) })
}

// Overrule ends anybody's reservation by the word of its fleet's leader.
func (n *Node) Overrule(ctx context.Context, id, leader string, term uint64, reason string) error {
	_, err := on(n, func(c *core) (struct{}, error) {
		r, err := c.reserve.Reservation(ctx, id, 0)
		if err == nil {
			err = c.leaders.Leads(ctx, r.FleetID, leader, term)
		}
		if err == nil {
			err = c.reserve.Release(ctx, id, leader, reason)
		}
		return struct{}{}, err
	})
	return err
}

// ReservationRule says how a fleet's reservations are decided.
func (n *Node) ReservationRule(ctx context.Context, fleet string) (api.ReservationRule, error) {
	return on(n, func(c *core) (api.ReservationRule, error) { return c.reserve.Rule(ctx, fleet) })
}

// SetReservationRule says how a fleet's new reservations are decided; fleet "*" is for
// those without a rule of their own.
func (n *Node) SetReservationRule(ctx context.Context, r api.ReservationRule) (api.ReservationRule, error) {
	return on(n, func(c *core) (api.ReservationRule, error) { return c.reserve.SetRule(ctx, r, false) })
}

// RemoveReservationRule leaves a fleet to the default.
func (n *Node) RemoveReservationRule(ctx context.Context, fleet, by string) error {
	_, err := on(n, func(c *core) (api.ReservationRule, error) {
		return c.reserve.SetRule(ctx, api.ReservationRule{FleetID: fleet, By: by}, true)
	})
	return err
}
