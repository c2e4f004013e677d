package client

import (
	"context"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Schedule returns a schedule with its next and recent firings. An empty fleet is the token's, or the default fleet.
func (c *Client) Schedule(ctx context.Context, fleet, name string) (api.Schedule, error) {
	return get[api.Schedule](ctx, c, requestTimeout, "/v1/schedules/"+segment(name), reading(ctx, query("fleet_id", fleet)))
}

// Schedules returns one page of schedules.
func (c *Client) Schedules(ctx context.Context, f api.ScheduleFilter) (api.SchedulePage, error) {
	q := query("fleet_id", f.FleetID, "limit", strconv.Itoa(f.Limit), "cursor", f.Cursor)
	return get[api.SchedulePage](ctx, c, requestTimeout, "/v1/schedules", reading(ctx, q))
}

// ScheduleTimes lists past times of a schedule, for use with [Client.TriggerSchedule].
func (c *Client) ScheduleTimes(ctx context.Context, r api.ScheduleRange) (api.ScheduleTimes, error) {
	q := query("fleet_id", r.FleetID)
	if !r.From.IsZero() {
		q.Set("from", r.From.Format(time.RFC3339Nano))
	}
	if !r.To.IsZero() {
		q.Set("to", r.To.Format(time.RFC3339Nano))
	}
	if r.Skipped {
		q.Set("skipped", "true")
	}
	return get[api.ScheduleTimes](ctx, c, requestTimeout, "/v1/schedules/"+segment(r.Name)+"/times", q)
}

// RemoveSchedule deletes a schedule. Its tasks are kept.
func (c *Client) RemoveSchedule(ctx context.Context, fleet, name string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/schedules/"+segment(name)+"?"+query("fleet_id", fleet).Encode(), nil, nil)
}

// TriggerSchedule submits one run of a schedule: that of a past scheduled time, or an extra run if in.Time is nil.
func (c *Client) TriggerSchedule(ctx context.Context, in api.ScheduleTrigger) (api.SubmitVerdict, error) {
	if in.Time == nil { // the time identifies the run, so that a retry creates no second task
		in.Time = new(time.Now())
		in.Extra = true
	}
	return post[api.SubmitVerdict](ctx, c, requestTimeout, "/v1/schedules/"+segment(in.Name)+"/trigger", in)
}
