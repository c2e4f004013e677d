package client

import (
	"context"
	"net/url"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Reserve reserves repository files or a name for an agent's exclusive use. It waits up to wait (at
// most a minute) for the reservation to be granted. Repeating the request keeps its position in the
// queue.
func (c *Client) Reserve(ctx context.Context, r api.NewReservation, wait time.Duration) (api.Reservation, error) {
	path, within := waiting("/v1/reservations", wait)
	return post[api.Reservation](ctx, c, within, path, r)
}

// ReserveMany requests up to [api.MaxBatch] independent reservations and returns the results in
// order. A rejected reservation has Error set.
func (c *Client) ReserveMany(ctx context.Context, list []api.NewReservation, wait time.Duration) ([]api.Reservation, error) {
	path, within := waiting("/v1/reservations", wait)
	v, err := post[struct {
		Reservations []api.Reservation `json:"reservations"`
	}](ctx, c, within, path, list)
	return v.Reservations, err
}

func waiting(path string, wait time.Duration) (string, time.Duration) {
	if wait = max(min(wait, time.Minute), 0); wait > 0 {
		path += "?wait=" + wait.String()
	}
	return path, requestTimeout + wait
}

// Reservation returns a reservation. It waits up to wait (at most a minute) for a queued one to be
// granted.
func (c *Client) Reservation(ctx context.Context, id string, wait time.Duration) (api.Reservation, error) {
	path, within := waiting("/v1/reservations/"+segment(id), wait)
	return get[api.Reservation](ctx, c, within, path, nil)
}

// Reservations lists a page of granted and queued reservations.
func (c *Client) Reservations(ctx context.Context, f api.ReservationFilter) (api.ReservationPage, error) {
	q := ofReservations(f)
	if f.Limit > 0 {
		q.Set("limit", strconv.Itoa(f.Limit))
	}
	if f.Cursor != "" {
		q.Set("cursor", f.Cursor)
	}
	return get[api.ReservationPage](ctx, c, requestTimeout, "/v1/reservations", q)
}

func ofReservations(f api.ReservationFilter) url.Values {
	return query("fleet_id", f.FleetID, "agent_id", f.AgentID, "task_id", f.TaskID, "session_id", f.SessionID,
		"repository", f.Repository, "path", f.Path, "name", f.Name, "state", f.State)
}

// RenewReservation extends a granted or queued reservation to ttl from now.
func (c *Client) RenewReservation(ctx context.Context, id string, ttl time.Duration) (api.Reservation, error) {
	return post[api.Reservation](ctx, c, requestTimeout, "/v1/reservations/"+segment(id)+"/renew", api.ReservationRenewal{TTLSeconds: ttl.Seconds()})
}

// Release releases a reservation. It succeeds if the reservation has already ended.
func (c *Client) Release(ctx context.Context, id, reason string) error {
	path := "/v1/reservations/" + segment(id)
	if q := query("reason", reason); len(q) > 0 {
		path += "?" + q.Encode()
	}
	return c.callWithCutoff(ctx, api.CutoffScope{ReservationID: id}, "DELETE", path, nil, nil)
}

// ReleaseAll releases the reservations of an agent, a task or a session.
func (c *Client) ReleaseAll(ctx context.Context, f api.ReservationFilter, reason string) (out api.Released, err error) {
	q := ofReservations(f)
	if reason != "" {
		q.Set("reason", reason)
	}
	err = c.callWithCutoff(ctx, api.CutoffScope{Repository: f.Repository}, "DELETE", "/v1/reservations?"+q.Encode(), nil, &out)
	return out, err
}

// ReservationRule returns a fleet's rule for resolving reservation conflicts.
func (c *Client) ReservationRule(ctx context.Context, fleet string) (api.ReservationRule, error) {
	return get[api.ReservationRule](ctx, c, requestTimeout, "/v1/fleets/"+segment(fleet)+"/reservations", nil)
}

// SetReservationRule sets the conflict rule for a fleet's new reservations.
func (c *Client) SetReservationRule(ctx context.Context, r api.ReservationRule) (out api.ReservationRule, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/fleets/"+segment(r.FleetID)+"/reservations", r, &out)
	return out, err
}

// RemoveReservationRule deletes a fleet's rule, so that the default applies.
func (c *Client) RemoveReservationRule(ctx context.Context, fleet string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/fleets/"+segment(fleet)+"/reservations", nil, nil)
}
