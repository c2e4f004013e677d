package ops

import (
	"bytes"
	"context"
	"reflect"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/cutoff"
)

// ReservationsAnswer is the response to a batch of reservation requests, in request order.
type ReservationsAnswer struct {
	Reservations []api.Reservation `json:"reservations"`
}

// reservationRequests is a body with one reservation request or an array of them.
type reservationRequests struct {
	list []api.NewReservation
	many bool
}

func (a *reservationRequests) readBody(b []byte) error {
	if b = bytes.TrimSpace(b); len(b) > 0 && b[0] == '[' {
		a.many = true
		if e := text.Decode(b, &a.list); e != nil {
			return e
		}
		return nil
	}
	a.list = make([]api.NewReservation, 1)
	if len(b) == 0 {
		return nil // validation reports the missing fields
	}
	if e := text.Decode(b, &a.list[0]); e != nil {
		return e
	}
	return nil
}

func (*reservationRequests) shown() reflect.Type { return reflect.TypeFor[api.NewReservation]() }

type reserveInput struct {
	Wait time.Duration `query:"wait"`
	Body reservationRequests
}

func (h *reserveInput) lasts() bool { return h.Wait > 0 }

type reservationQuery struct {
	FleetID    string `query:"fleet_id"`
	AgentID    string `query:"agent_id"`
	TaskID     string `query:"task_id"`
	SessionID  string `query:"session_id"`
	Repository string `query:"repository"`
	Path       string `query:"path"`
	Name       string `query:"name"`
	State      string `query:"state"`
}

func (q *reservationQuery) filter() api.ReservationFilter {
	return api.ReservationFilter{FleetID: q.FleetID, AgentID: q.AgentID, TaskID: q.TaskID, SessionID: q.SessionID, Repository: q.Repository,
		Path: q.Path, Name: q.Name, State: q.State}
}

type reservationPage struct {
	reservationQuery
	Limit  int    `query:"limit"`
	Cursor string `query:"cursor"`
}

type releaseInput struct {
	ID     string `path:"id"`
	Leader string `query:"leader"`
	Term   uint64 `query:"term"`
	Epoch  uint64 `query:"epoch"`
	Reason string `query:"reason"`
}

type releaseQuery struct {
	reservationQuery
	Epoch  uint64 `query:"epoch"`
	Reason string `query:"reason"`
}

type cutoffQuery struct {
	Leaders       bool   `query:"leaders"`
	ReservationID string `query:"reservation_id"`
	Repository    string `query:"repository"`
}

func reservationTable(b Backend) []Operation {
	hold := row("POST", "/v1/reservations", "reserve", "Reserve files in a repository, or a named resource, waiting up to ?wait= for the grant. Repeating the request renews the reservation. An array returns one result per request, in order.",
		Work, func(ctx context.Context, in reserveInput) (any, error) {
			out, err := b.Reserve(ctx, in.Body.list, in.Wait)
			if err != nil {
				return nil, err
			}
			if in.Body.many {
				return ReservationsAnswer{out}, nil
			}
			if out[0].Error != nil {
				return nil, out[0].Error
			}
			return out[0], nil
		}).fleetScoped().many(Many)
	hold.Out = reflect.TypeFor[api.Reservation]()
	return []Operation{
		hold,
		row("GET", "/v1/reservations", "list_reservations", "List held and queued reservations. The path parameter selects those that overlap a file or pattern.", Look,
			func(ctx context.Context, q reservationPage) (api.ReservationPage, error) {
				f := q.filter()
				f.Limit, f.Cursor = q.Limit, q.Cursor
				return b.Reservations(ctx, f)
			}).fleetScoped(),
		row("GET", "/v1/reservations/{id}", "get_reservation", "Get a reservation, waiting up to ?wait= for it to be granted.", Look, func(ctx context.Context, in taskWait) (api.Reservation, error) {
			return b.Reservation(ctx, in.ID, in.Wait)
		}).fleetScoped().read(),
		row("POST", "/v1/reservations/{id}/renew", "renew_reservation", "Renew a held or queued reservation.", Work, func(ctx context.Context, in ofTask[api.ReservationRenewal]) (api.Reservation, error) {
			return b.RenewReservation(ctx, in.ID, in.Body)
		}).fleetScoped(),
		row("DELETE", "/v1/reservations/{id}", "release", "Release a reservation. A fleet's current leader may release other agents' reservations.", Work, func(ctx context.Context, in releaseInput) (none, error) {
			ctx = cutoff.WithEpoch(ctx, in.Epoch)
			if in.Leader != "" {
				return none{}, b.Overrule(ctx, in.ID, in.Leader, in.Term, in.Reason)
			}
			return none{}, b.Release(ctx, in.ID, actorName(ctx, ""), in.Reason)
		}).fleetScoped().Ending(),
		row("DELETE", "/v1/reservations", "release_all", "Release all reservations of an agent, task or session.", Work, func(ctx context.Context, q releaseQuery) (api.Released, error) {
			return b.ReleaseAll(cutoff.WithEpoch(ctx, q.Epoch), q.filter(), actorName(ctx, ""), q.Reason)
		}).fleetScoped().Ending(),
		row("GET", "/v1/cutoff", "get_cutoff", "Get a value for the Quorate-Cutoff header, which makes a delayed release, resignation or deregistration harmless.", Look,
			func(ctx context.Context, q cutoffQuery) (api.Cutoff, error) { return b.Cutoff(ctx, api.CutoffScope(q)) }).fleetScoped(),
		row("GET", "/v1/fleets/{fleet}/reservations", "reservation_rule", "Get a fleet's reservation conflict rule.", Look, func(ctx context.Context, in fleetID) (api.ReservationRule, error) {
			return b.ReservationRule(ctx, in.Fleet)
		}).fleetScoped().read(),
		row("PUT", "/v1/fleets/{fleet}/reservations", "set_reservation_rule", "Set the conflict rule for a fleet's new reservations. Fleet * sets the default.", Operate,
			func(ctx context.Context, in ofFleet[api.ReservationRule]) (api.ReservationRule, error) {
				if err := fillFleetAndActor(ctx, in.Fleet, &in.Body.FleetID, &in.Body.By); err != nil {
					return api.ReservationRule{}, err
				}
				return b.SetReservationRule(ctx, in.Body)
			}).fleetScoped(),
		row("DELETE", "/v1/fleets/{fleet}/reservations", "remove_reservation_rule", "Reset a fleet's reservation conflict rule to the default.", Operate, func(ctx context.Context, in fleetID) (none, error) {
			return none{}, b.RemoveReservationRule(ctx, in.Fleet, actorName(ctx, ""))
		}).fleetScoped(),
	}
}
