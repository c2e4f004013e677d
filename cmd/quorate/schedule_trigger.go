package main

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type scheduleTriggerCmd struct {
	scheduleFlags `embed:""`
	Name          string  `arg:"" help:"Schedule name."`
	Time          *string `env:"-" placeholder:"TIME" help:"A past time of the schedule, such as 2027-01-05T02:30:00+01:00. Default: an extra run now."`
	From          *string `env:"-" placeholder:"TIME" help:"Trigger each past time from this one on."`
	To            *string `env:"-" placeholder:"TIME" help:"End of the range, inclusive. Default: now."`
	Skipped       bool    `env:"-" help:"Trigger the times that a restore skipped. --from and --to narrow them."`
	DryRun        bool    `env:"-" help:"Only list the times of the range."`
	Yes           bool    `short:"y" env:"-" help:"Do not ask for confirmation."`
	JSON          bool    `name:"json" help:"Print JSON; for a range, one line per time."`
}

func (*scheduleTriggerCmd) Help() string {
	return `Without a time or a range, each call submits an extra run, whose scheduled time is the present. The regular runs are not affected.

With --time, the run has the idempotency key and the context that the schedule uses for that time. If that time has already run in this cluster, the command prints its task and submits nothing, as long as the fleet retains the key. A future time is rejected. After a restore, check first whether the lost cluster ran the time.

The run starts even if the schedule is paused or its previous task is unfinished. It does not count for --overlap, and "quorate schedule get" does not list it.

With --from or --skipped, the command prints the number of times, at most 10,000, and asks for confirmation. It then submits each time like --time, oldest first. --from uses the present cron expression. Unless the schedule has --overlap allow, the command waits for each run, and stops at one that does not complete.

Repeat the command to continue. It waits for a run that is still unfinished, and does not retry a failed one; use "quorate task retry" for that. --skipped omits the times that were triggered or dismissed. --from reports a run that had failed, goes on, and exits with 1 at the end. It runs a time again if the fleet no longer retains its key, after one day by default.

You are the task's submitter, so the rules for your own tasks apply. You must also be allowed to change the schedule, and to resume it if it is paused.`
}

func (c *scheduleTriggerCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	hasBound := c.From != nil || c.To != nil
	if hasBound || c.Skipped || c.DryRun {
		return c.runRange(ctx, con, cl)
	}
	in := api.ScheduleTrigger{Name: c.Name, FleetID: c.Fleet}
	if c.Time != nil {
		at, err := parseScheduleTime("time", c.Time)
		if err != nil {
			return err
		}
		in.Time = &at
	}
	verdict, err := cl.TriggerSchedule(ctx, in)
	if err == nil && !verdict.Replayed {
		c.warnOfOverlap(ctx, con, cl)
	}
	if err != nil || c.JSON {
		return asJSON(con, verdict, err)
	}
	return say(con.out, "%s\n", describeTriggered(verdict))
}

// warnOfOverlap is silent if it cannot read the schedule, because the run has been submitted.
func (c *scheduleTriggerCmd) warnOfOverlap(ctx context.Context, con console, cl *client.Client) {
	s, err := cl.Schedule(ctx, c.Fleet, c.Name)
	if err == nil && s.Overlap == api.OverlapSkip {
		say(con.err, "warning: the schedule has overlap: skip, but a triggered run can overlap its other runs; --from and --skipped run several times one at a time\n")
	}
}

func describeTriggered(verdict api.SubmitVerdict) string {
	if verdict.Replayed {
		return verdict.TaskID + " (already submitted)"
	}
	return verdict.TaskID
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
		"if it ran none of them: quorate schedule trigger " + name + " --skipped",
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
