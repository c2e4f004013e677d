package node

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Reserve reserves repository files or names for agents' exclusive use, and returns one result per
// request, in order. It waits up to wait for queued reservations to be granted.
func (n *Node) Reserve(ctx context.Context, list []api.NewReservation, wait time.Duration) ([]api.Reservation, error) {
	return on(n, func(c *core) ([]api.Reservation, error) { return c.reserve.Hold(ctx, list, wait) })
}

// Reservation returns a reservation. It waits up to wait for a queued one to be granted.
func (n *Node) Reservation(ctx context.Context, id string, wait time.Duration) (api.Reservation, error) {
	return on(n, func(c *core) (api.Reservation, error) { return c.reserve.Reservation(ctx, id, wait) })
}

// Reservations lists reservations.
func (n *Node) Reservations(ctx context.Context, f api.ReservationFilter) (api.ReservationPage, error) {
	return on(n, func(c *core) (api.ReservationPage, error) { return c.reserve.Reservations(ctx, f) })
}

// RenewReservation extends a granted or queued reservation.
func (n *Node) RenewReservation(ctx context.Context, id string, r api.ReservationRenewal) (api.Reservation, error) {
	return on(n, func(c *core) (api.Reservation, error) { return c.reserve.Renew(ctx, id, r) })
}

// Cutoff returns a value for [api.CutoffHeader]. Calls within the process need none.
func (n *Node) Cutoff(ctx context.Context, s api.CutoffScope) (api.Cutoff, error) {
	return on(n, func(c *core) (api.Cutoff, error) { return c.reserve.ReadCutoff(ctx, s) })
}

// Release releases a reservation.
func (n *Node) Release(ctx context.Context, id, by, reason string) error {
	_, err := on(n, func(c *core) (struct{}, error) { return struct{}{}, c.reserve.Release(ctx, id, by, reason) })
	return err
}

// ReleaseAll releases the reservations of an agent, a task or a session.
func (n *Node) ReleaseAll(ctx context.Context, f api.ReservationFilter, by, reason string) (api.Released, error) {
	return on(n, func(c *core) (api.Released, error) { return c.reserve.ReleaseAll(ctx, f, by, reason) })
}

// Overrule releases any agent's reservation on behalf of the fleet's leader.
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

// ReservationRule returns a fleet's rule for resolving reservation conflicts.
func (n *Node) ReservationRule(ctx context.Context, fleet string) (api.ReservationRule, error) {
	return on(n, func(c *core) (api.ReservationRule, error) { return c.reserve.Rule(ctx, fleet) })
}

// SetReservationRule sets the conflict rule for a fleet's new reservations. Fleet "*" sets the
// default.
func (n *Node) SetReservationRule(ctx context.Context, r api.ReservationRule) (api.ReservationRule, error) {
	return on(n, func(c *core) (api.ReservationRule, error) { return c.reserve.SetRule(ctx, r, false) })
}

// RemoveReservationRule deletes a fleet's rule, so that the default applies.
func (n *Node) RemoveReservationRule(ctx context.Context, fleet, by string) error {
	_, err := on(n, func(c *core) (api.ReservationRule, error) {
		return c.reserve.SetRule(ctx, api.ReservationRule{FleetID: fleet, By: by}, true)
	})
	return err
}
