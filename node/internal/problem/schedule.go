package problem

import "github.com/quorate/quorate/node/api"

var (
	InvalidSchedule = declare(entry{
		code: "invalid_schedule", status: 422, layer: 5, retry: api.RetryNo,
		meaning: "A schedule's name, cron expression, time zone or option is invalid, or its task has a field that cannot repeat.",
		varies:  "The hint gives a valid example.",
	})
	ScheduleProtected = declare(entry{
		code: "schedule_protected", status: 403, layer: 2, retry: api.RetryNo,
		meaning: "An admin wrote or paused the schedule, and the caller is not an admin.",
		hint:    "ask an admin to change the schedule, or to delete it with quorate schedule remove",
	})
)
