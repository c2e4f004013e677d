package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type scheduleTriggerCmd struct {
	scheduleFlags `embed:""`
	Name          string  `arg:"" help:"Schedule name."`
	Time          *string `env:"-" placeholder:"TIME" help:"A past time of the schedule, such as 2027-01-05T02:30:00+01:00. Default: an extra run now."`
	JSON          bool    `name:"json" help:"Print JSON."`
}

func (*scheduleTriggerCmd) Help() string {
	return `Without --time, each call submits an extra run, whose scheduled time is the present. The regular runs are not affected.

With --time, the run has the idempotency key and the context that the schedule uses for that time. If that time has already run in this cluster, the command prints its task and submits nothing, as long as the fleet retains the key. A future time is rejected. After a restore, check first whether the lost cluster ran the time.

The run starts even if the schedule is paused or its previous task is unfinished. It does not count for --overlap, and "quorate schedule get" does not list it.

You are the task's submitter, so the rules for your own tasks apply. You must also be allowed to change the schedule, and to resume it if it is paused.`
}

func (c *scheduleTriggerCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	in := api.ScheduleTrigger{Name: c.Name, FleetID: c.Fleet}
	if c.Time != nil { // an unset shell variable must not start an extra run
		at, err := time.Parse(time.RFC3339, *c.Time)
		if err != nil {
			return usageError{fmt.Errorf("--time %q is not an RFC 3339 time, such as 2027-01-05T02:30:00+01:00", *c.Time)}
		}
		in.Time = &at
	}
	verdict, err := cl.TriggerSchedule(ctx, in)
	if err != nil || c.JSON {
		return asJSON(con, verdict, err)
	}
	if verdict.Replayed {
		return say(con.out, "%s (already submitted)\n", verdict.TaskID)
	}
	return say(con.out, "%s\n", verdict.TaskID)
}

type scheduleDismissCmd struct {
	someSchedules `embed:""`
}

func (*scheduleDismissCmd) Help() string {
	return `"quorate doctor" warns about each time that a restore has skipped, until it is triggered or dismissed. A dismissed time can still be triggered.`
}

func (c *scheduleDismissCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Names, "dismissed the skipped times of %s\n", func(ctx context.Context, name string) error {
		_, err := cl.DismissScheduleTimes(ctx, api.ScheduleRef{Name: name, FleetID: c.Fleet})
		return err
	})
}

// describeSkipped returns the lines that name the times that a restore has skipped, and the commands for them.
// It fills in no time, because pasting that command would repeat an effect that has no verifier.
func describeSkipped(s *api.Schedule) []string {
	name := commandLine([]string{s.Name, "--fleet=" + s.FleetID})
	return []string{
		"skipped by a restore: " + s.SkippedByRestore.String(),
		"if the lost cluster did not run a time: quorate schedule trigger " + name + " --time TIME",
		"to dismiss the rest: quorate schedule dismiss " + name,
	}
}

// schedulesWithSkippedTimes returns the schedules whose times a restore has skipped, or whose progress is unknown.
func schedulesWithSkippedTimes(ctx context.Context, cl *client.Client) (list []api.Schedule, _ error) {
	for filter := (api.ScheduleFilter{Limit: api.MaxPage}); ; {
		page, err := cl.Schedules(ctx, filter)
		for _, s := range page.Schedules {
			if s.SkippedByRestore != nil || s.Counts == nil {
				list = append(list, s)
			}
		}
		if err != nil || page.NextCursor == "" {
			return list, err
		}
		filter.Cursor = page.NextCursor
	}
}

func printSkippedTimes(con console, list []api.Schedule) (err error) {
	for _, s := range list {
		lines := []string{"warning: " + s.Warning}
		if s.SkippedByRestore != nil {
			lines = describeSkipped(&s)
		}
		err = cmp.Or(err, say(con.out, "schedule %s in fleet %s\n", s.Name, s.FleetID))
		for _, line := range lines {
			err = cmp.Or(err, say(con.out, "  %s\n", line))
		}
	}
	return err
}
