package schedule

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Schedules"}

// Named identifies a schedule in a request.
type Named struct {
	Name    string `path:"name"`
	FleetID string `query:"fleet_id"`
}

// Operations on schedules.
var (
	_ = ops.Declare(Ops, "put_schedule", "PUT /v1/schedules/{name}", "Create or replace a cron schedule. An identical request changes nothing. Only an admin may change a schedule that an admin wrote.",
		ops.Submit, ops.InFleet("FleetID"), (*Service).Put, ops.Client("PutSchedule"))
	GetOp = ops.Declare(Ops, "get_schedule", "GET /v1/schedules/{name}", "Get a schedule with its next and recent firings.",
		ops.View, ops.IntoFleet("FleetID"), (*Service).Get, ops.StaleReads)
	CountOp = ops.Declare(Ops, "count_schedules", "", "Count the schedules that the caller may see.",
		ops.View, ops.ByHandler, ops.NoInput((*Service).count))
	ListOp = ops.Declare(Ops, "list_schedules", "GET /v1/schedules", "List schedules with their next and recent firings.",
		ops.View, ops.InFleet("FleetID"), (*Service).List, ops.StaleReads)
	_ = ops.Declare(Ops, "pause_schedule", "POST /v1/schedules/{name}/pause", "Pause a schedule. Its unfinished tasks continue.",
		ops.Submit, ops.IntoFleet("FleetID"), (*Service).Pause, ops.Client("PauseSchedule"))
	_ = ops.Declare(Ops, "resume_schedule", "POST /v1/schedules/{name}/resume", "Resume a paused schedule. The times during the pause do not fire.",
		ops.Submit, ops.IntoFleet("FleetID"), (*Service).Resume, ops.Client("ResumeSchedule"))
	_ = ops.Declare(Ops, "trigger_schedule", "POST /v1/schedules/{name}/trigger", "Submit one run of a schedule as the caller: that of a past scheduled time, or an extra run.",
		ops.Submit, ops.IntoFleet("FleetID"), (*Service).Trigger)
	_ = ops.Declare(Ops, "list_schedule_times", "GET /v1/schedules/{name}/times", "List the past times of a schedule in a range, or those that a restore has skipped.",
		ops.View, ops.IntoFleet("FleetID"), (*Service).Times)
	_ = ops.Declare(Ops, "dismiss_schedule_times", "POST /v1/schedules/{name}/dismiss", "Stop reporting the times of a schedule that a restore has skipped.",
		ops.Submit, ops.IntoFleet("FleetID"), (*Service).Dismiss, ops.Client("DismissScheduleTimes"))
	_ = ops.Declare(Ops, "remove_schedule", "DELETE /v1/schedules/{name}", "Delete a schedule. Its tasks are kept.",
		ops.Submit, ops.IntoFleet("FleetID"), ops.NoOutput((*Service).Remove))
)

var _ = ops.Manage(Ops, ops.Kind[api.Schedule]{
	Name: "schedule", Order: ops.OrderLast, Key: []string{"fleet_id", "name"},
	ReadOnly: []string{"next_at", "upcoming", "recent", "counts", "author", "updated_at", "skipped_by_restore"},
	List: ops.Stored(func(s *Service, ctx context.Context) (list []api.Schedule, err error) {
		items, err := s.definitions.List(ctx, "")
		for _, x := range items {
			list = append(list, x.Value.settings(id{x.Fleet, x.Name}))
		}
		return list, err
	}),
	Put: "put_schedule", Remove: "remove_schedule",
})
