package node

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Reserve reserves repository files or names for agents' exclusive use, and returns one result per request,
// in order. It blocks for at most the duration wait until queued reservations are granted.
func (n *Node) Reserve(ctx context.Context, list []api.NewReservation, wait time.Duration) ([]api.Reservation, error) {
	return on(n, func(c *core) ([]api.Reservation, error) { return c.reserve.Hold(ctx, list, wait) })
}

// Reservation returns a reservation. If it is queued, the call blocks for at most the duration wait.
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

// Cutoff returns a value for [api.CutoffHeader]. In-process calls do not need that header.
func (n *Node) Cutoff(ctx context.Context, s api.CutoffScope) (api.Cutoff, error) {
	return on(n, func(c *core) (api.Cutoff, error) { return c.reserve.ReadCutoff(ctx, s) })
}

// Release releases a reservation.
func (n *Node) Release(ctx context.Context, id, by, reason string) error {
	return do(n, func(c *core) error { return c.reserve.Release(ctx, id, by, reason) })
}

// ReleaseAll releases the reservations of an agent, a task or a session.
func (n *Node) ReleaseAll(ctx context.Context, f api.ReservationFilter, by, reason string) (api.Released, error) {
	return on(n, func(c *core) (api.Released, error) { return c.reserve.ReleaseAll(ctx, f, by, reason) })
}

// Overrule releases any agent's reservation on behalf of the fleet's leader.
func (n *Node) Overrule(ctx context.Context, id, leader string, term uint64, reason string) error {
	return do(n, func(c *core) error {
		r, err := c.reserve.Reservation(ctx, id, 0)
		if err == nil {
			err = c.leaders.Leads(ctx, r.FleetID, leader, term)
		}
		if err == nil {
			err = c.reserve.Release(ctx, id, leader, reason)
		}
		return err
	})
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

// StandForLeader makes an agent a candidate for fleet leader, or renews its leader lease. It blocks for at
// most the duration wait until the election is decided.
func (n *Node) StandForLeader(ctx context.Context, in api.Candidacy, wait time.Duration) (api.FleetLeader, error) {
	return on(n, func(c *core) (api.FleetLeader, error) { return c.leaders.Stand(ctx, in, wait) })
}

// FleetHeartbeat records an agent's heartbeat, and renews its leader lease if it leads its fleet.
func (n *Node) FleetHeartbeat(ctx context.Context, fleet, agent string, h api.Heartbeat) (out api.FleetHeartbeat, err error) {
	if out.HeartbeatAck, err = n.Heartbeat(ctx, agent, h); err != nil {
		return out, err
	}
	out.Leader, err = on(n, func(c *core) (api.FleetLeader, error) { return c.leaders.Beat(ctx, fleet, agent) })
	return out, err
}

// Resign ends an agent's fleet leadership or candidacy.
func (n *Node) Resign(ctx context.Context, fleet, agent string) (api.FleetLeader, error) {
	return on(n, func(c *core) (api.FleetLeader, error) { return c.leaders.Resign(ctx, fleet, agent) })
}

// FleetLeaders returns the leader of fleet, or of every fleet if fleet is empty.
func (n *Node) FleetLeaders(ctx context.Context, fleet string) (api.FleetLeaders, error) {
	return on(n, func(c *core) (api.FleetLeaders, error) { return c.leaders.List(ctx, fleet) })
}

// Distribute submits tasks to a fleet, provided that the agent leads the fleet in the given term.
func (n *Node) Distribute(ctx context.Context, d api.Distribution) (out api.Distributed, err error) {
	if err = do(n, func(c *core) error { return c.leaders.CheckDistribution(ctx, d) }); err != nil {
		return out, err
	}
	out.Tasks, err = n.Submit(ctx, d.Tasks, d.AgentID)
	return out, err
}

// SendMessage sends a message to an agent or a person.
func (n *Node) SendMessage(ctx context.Context, in api.Envelope) (api.Sent, error) {
	return on(n, func(c *core) (api.Sent, error) { return c.messages.Send(ctx, in) })
}

// Messages lists a recipient's unread messages.
func (n *Node) Messages(ctx context.Context, f api.MessageFilter) (api.MessageList, error) {
	return on(n, func(c *core) (api.MessageList, error) { return c.messages.List(ctx, f) })
}

// ReadMessages marks messages as read.
func (n *Node) ReadMessages(ctx context.Context, r api.MessagesRead) error {
	return do(n, func(c *core) error { return c.messages.Read(ctx, r) })
}

// ReportPitfall records a problem with a tool, and its fix.
func (n *Node) ReportPitfall(ctx context.Context, in api.NewPitfall) (api.Pitfall, error) {
	return on(n, func(c *core) (api.Pitfall, error) { return c.pitfalls.Report(ctx, in) })
}

// Pitfalls searches the reported pitfalls.
func (n *Node) Pitfalls(ctx context.Context, f api.PitfallFilter) (api.PitfallList, error) {
	return on(n, func(c *core) (api.PitfallList, error) { return c.pitfalls.Find(ctx, f) })
}

// RemovePitfall deletes a pitfall. If fleet is set, the pitfall must belong to that fleet.
func (n *Node) RemovePitfall(ctx context.Context, id, fleet, by, reason string) error {
	return do(n, func(c *core) error { return c.pitfalls.Remove(ctx, id, fleet, by, reason) })
}
