package reserve

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/cutoff"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Reservations"}

// overruler releases a reservation on behalf of a fleet's leader. The node implements it.
type overruler interface {
	Release(ctx context.Context, id, by, reason string) error
	Overrule(ctx context.Context, id, leader string, term uint64, reason string) error
}

// ReservationsAnswer is the response to a batch of reservation requests, in request order.
type ReservationsAnswer struct {
	Reservations []api.Reservation `json:"reservations"`
}

// requestBody is one reservation request or an array of them.
type requestBody struct {
	list []api.NewReservation
	many bool
}

type holdInput struct {
	Wait time.Duration `query:"wait"`
	Body requestBody
}

// ReleaseInput releases one reservation, as its agent or as the fleet's leader.
type ReleaseInput struct {
	ops.Removal
	Leader string `query:"leader"`
	Term   uint64 `query:"term"`
	Epoch  uint64 `query:"epoch"`
}

// ReleaseAllInput releases the reservations that match a filter. Its By field defaults to the caller.
type ReleaseAllInput struct {
	api.ReservationFilter
	Epoch  uint64 `query:"epoch"`
	Reason string `query:"reason"`
	By     string
}

// Operations on reservations.
var (
	holdOp = ops.Declare(Ops, "reserve", "POST /v1/reservations", "Reserve files in a repository, or a named resource, waiting up to ?wait= for the grant. Repeating the request renews the reservation. An array returns one result per request, in order.",
		ops.Work, ops.Checked(scopeRequests), func(n *Reserve, ctx context.Context, in holdInput) (any, error) {
			out, err := n.Hold(ctx, in.Body.list, in.Wait)
			switch {
			case err != nil:
				return nil, err
			case in.Body.many:
				return ReservationsAnswer{out}, nil
			case out[0].Error != nil:
				return nil, out[0].Error
			}
			return out[0], nil
		}, ops.Decoder(decodeRequests), ops.Shown[api.NewReservation, api.Reservation], ops.Limit(ops.Many))
	ListOp = ops.Declare(Ops, "list_reservations", "GET /v1/reservations", "List held and queued reservations. The path parameter selects those that overlap a file or pattern.",
		ops.View, ops.InFleet("FleetID"), (*Reserve).Reservations)
	_ = ops.Declare(Ops, "get_reservation", "GET /v1/reservations/{id}", "Get a reservation, waiting up to ?wait= for it to be granted.",
		ops.View, ops.Of("ID", reservationVisible), ops.WithWait((*Reserve).Reservation), ops.StaleReads)
	_ = ops.Declare(Ops, "renew_reservation", "POST /v1/reservations/{id}/renew", "Renew a held or queued reservation.",
		ops.Work, ops.Of("ID", checkOwner), ops.WithID((*Reserve).Renew))
	ReleaseOp = ops.Declare(Ops, "release", "DELETE /v1/reservations/{id}", "Release a reservation. A fleet's current leader may release other agents' reservations.",
		ops.Work, ops.Checked(checkRelease), ops.NoOutput(func(n overruler, ctx context.Context, in ReleaseInput) error {
			if ctx = cutoff.WithEpoch(ctx, in.Epoch); in.Leader != "" {
				return n.Overrule(ctx, in.ID, in.Leader, in.Term, in.Reason)
			}
			return n.Release(ctx, in.ID, ops.Actor(ctx, ""), in.Reason)
		}), ops.Ending)
	ReleaseAllOp = ops.Declare(Ops, "release_all", "DELETE /v1/reservations", "Release all reservations of an agent, task or session.",
		ops.Work, ops.InFleet("FleetID").And(ops.Of("AgentID", actAsIfNamed)), func(n *Reserve, ctx context.Context, in ReleaseAllInput) (api.Released, error) {
			return n.ReleaseAll(cutoff.WithEpoch(ctx, in.Epoch), in.ReservationFilter, cmp.Or(in.By, ops.Actor(ctx, "")), in.Reason)
		}, ops.Without("limit", "cursor"), ops.Ending)
	_ = ops.Declare(Ops, "get_cutoff", "GET /v1/cutoff", "Get a value for the Quorate-Cutoff header, which makes a delayed release, resignation or deregistration harmless.",
		ops.View, ops.ByHandler, (*Reserve).ReadCutoff)
	_ = ops.Declare(Ops, "reservation_rule", "GET /v1/fleets/{fleet}/reservations", "Get a fleet's reservation conflict rule.",
		ops.View, ops.InFleet(""), (*Reserve).Rule, ops.StaleReads)
	_ = ops.Declare(Ops, "set_reservation_rule", "PUT /v1/fleets/{fleet}/reservations", "Set the conflict rule for a fleet's new reservations. Fleet * sets the default.",
		ops.Operate, ops.InFleet("FleetID"), func(n *Reserve, ctx context.Context, in api.ReservationRule) (api.ReservationRule, error) {
			return n.SetRule(ctx, in, false)
		})
	_ = ops.Declare(Ops, "remove_reservation_rule", "DELETE /v1/fleets/{fleet}/reservations", "Reset a fleet's reservation conflict rule to the default.",
		ops.Operate, ops.InFleet(""), func(n *Reserve, ctx context.Context, fleet string) (ops.None, error) {
			_, err := n.SetRule(ctx, api.ReservationRule{FleetID: fleet, By: ops.Actor(ctx, "")}, true)
			return ops.None{}, err
		})
)

// CallReserve calls the reserve operation with one request, without waiting for the grant.
func CallReserve(ctx context.Context, t *ops.Table, in api.NewReservation) (api.Reservation, error) {
	out, err := holdOp.Call(ctx, t, holdInput{Body: requestBody{list: []api.NewReservation{in}}})
	r, _ := out.(api.Reservation) // out is nil after an error
	return r, err
}

func decodeRequests(b []byte, into *requestBody) error {
	if b = bytes.TrimSpace(b); bytes.HasPrefix(b, []byte("[")) {
		into.many = true
		return ops.DecodeStrict(b, &into.list)
	}
	into.list = make([]api.NewReservation, 1)
	return ops.DecodeStrict(b, &into.list[0])
}

func scopeRequests(ctx context.Context, t *ops.Table, in *holdInput) error {
	for i := range in.Body.list {
		r := &in.Body.list[i]
		if err := cmp.Or(ops.ScopeWork(ctx, t, r.AgentID, r.TaskID, &r.FleetID), ops.CheckActAs(ctx, t, r.AgentID)); err != nil {
			return err
		}
		if r.TaskID != "" {
			if err := ops.LeasedTaskVisible(ctx, t, r.TaskID); err != nil {
				return err
			}
		}
	}
	return nil
}

// actAsIfNamed checks that the caller may act as the agent. An empty agent name passes, because ReleaseAll
// itself skips the agents that the caller may not act as.
func actAsIfNamed(ctx context.Context, t *ops.Table, agent string) error {
	if agent == "" {
		return nil
	}
	return ops.CheckActAs(ctx, t, agent)
}

func reservationVisible(ctx context.Context, t *ops.Table, id string) error {
	return ops.Visible(ctx, t, id, problem.NoReservation, func(n *Reserve) (string, error) {
		r, err := n.Reservation(ctx, id, 0)
		if mine := api.CallerOf(ctx).Fleet; err == nil && mine != "" && mine != r.FleetID && heldForPool(ctx, t, mine, &r) {
			return mine, nil
		}
		return r.FleetID, err
	})
}

// heldForPool reports whether an agent of the pool made the reservation in a fleet that the pool serves.
func heldForPool(ctx context.Context, t *ops.Table, pool string, r *api.Reservation) bool {
	s, err := ops.Service[*ops.Tenants](t)
	if err != nil || !s.Serves(pool, r.FleetID) {
		return false
	}
	home, err := s.Home(ctx, r.AgentID)
	return err == nil && home.Pool() == pool
}

// checkOwner returns an error unless the reservation is in the caller's fleet, and the caller may
// act as its agent.
func checkOwner(ctx context.Context, t *ops.Table, id string) error {
	if err := reservationVisible(ctx, t, id); err != nil || len(api.CallerOf(ctx).Agents) == 0 {
		return err
	}
	n, err := ops.Service[*Reserve](t)
	if err != nil {
		return err
	}
	r, err := n.Reservation(ctx, id, 0)
	if err != nil {
		return err
	}
	return ops.CheckActAs(ctx, t, r.AgentID)
}

// checkRelease requires that the caller may act as the reservation's agent, or as the leader that
// the request names. Releasing is idempotent, so a reservation that the caller cannot find is
// reported as released, and nothing is changed.
func checkRelease(ctx context.Context, t *ops.Table, in *ReleaseInput) error {
	if in.Leader != "" {
		return cmp.Or(ops.CheckActAs(ctx, t, in.Leader), reservationVisible(ctx, t, in.ID))
	}
	err := checkOwner(ctx, t, in.ID)
	if err == nil || problem.From(err).Code != "reservation_not_found" {
		return err
	}
	n, err := ops.Service[*Reserve](t)
	if err == nil {
		_, err = n.reservationID(in.ID)
	}
	return cmp.Or(err, ops.ErrNoEffect)
}
