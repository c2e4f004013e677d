package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

type scheduleCmd struct {
	Put     schedulePutCmd     `cmd:"" help:"Create or replace a schedule. A paused schedule stays paused."`
	List    scheduleListCmd    `cmd:"" help:"List schedules with their next and last firings."`
	Get     scheduleGetCmd     `cmd:"" help:"Show a schedule, its next times and its recent firings."`
	Pause   schedulePauseCmd   `cmd:"" help:"Pause schedules. Their unfinished tasks continue."`
	Resume  scheduleResumeCmd  `cmd:"" help:"Resume schedules. The times during the pause do not fire."`
	Trigger scheduleTriggerCmd `cmd:"" help:"Submit an extra run of a schedule now, or backfill past times."`
	Dismiss scheduleDismissCmd `cmd:"" help:"Stop reporting the times that a restore has skipped."`
	Remove  scheduleRemoveCmd  `cmd:"" help:"Delete schedules. Their tasks are kept."`
}

func (*scheduleCmd) Help() string {
	return `The viewer role reads schedules. The submitter and agent roles write them in their fleet, with two exceptions that return schedule_protected:

The level of a schedule's owner decides who can change, pause or delete it. Storing it unchanged succeeds.

Resuming or deleting a paused schedule also needs the level of the admin who paused it.

Over HTTP, PUT /v1/schedules/{name} creates or replaces a schedule. GET returns it with next_at, upcoming, recent, counts and any warning. DELETE keeps its tasks. Both take ?fleet_id=, as does the list at GET /v1/schedules, with limit and cursor. POST /v1/schedules/{name}/pause, /resume, /dismiss and /trigger take an optional fleet_id in the body, and /trigger also a time. GET /v1/schedules/{name}/times lists past times, selected by from, to and skipped.

Schedules follow the median of the nodes' system clocks.

  - The clocks jump forward: The skipped times are missed times, so a jump of years fires at most one task, or 1,000 with "missed: all".
  - The clocks are corrected afterwards: The schedule returns to the real time. It does not repeat the times that fired under the wrong clock.
  - The clocks go back by up to a day: The schedule waits until they reach its next time.
  - The clocks are more than a day behind the ledger, as after a boot without a battery clock: The schedule follows ledger time until they are synchronized.`
}

// scheduleFlags are shared by the commands that name schedules.
type scheduleFlags struct {
	callerFlags `embed:""`
	Fleet       string `help:"Fleet of the schedule. Default: the token's fleet, or default."`
}

type schedulePutCmd struct {
	scheduleFlags `embed:""`
	Name          string        `arg:"" help:"Schedule name."`
	What          string        `arg:"" optional:"" name:"action:target" help:"Capability that each task requires. Default: the name."`
	Cron          string        `required:"" env:"-" placeholder:"EXPRESSION" help:"Five cron fields, six with leading seconds, or a descriptor such as @daily or \"@every 90s\"."`
	Zone          string        `env:"-" help:"IANA time zone, such as Europe/Berlin. Default: UTC."`
	Overlap       string        `env:"-" help:"While the previous task is unfinished: skip (default) or allow."`
	Missed        string        `env:"-" help:"Times that fire late after an outage: last (default), all or none."`
	Paused        *bool         `env:"-" help:"Pause the schedule, or resume it with --paused=false."`
	Input         string        `help:"Task input: JSON, @FILE, or - for standard input."`
	Description   string        `help:"Human-readable description of each task."`
	Customer      customerFlag  `env:"-" placeholder:"ID" help:"Customer of each task."`
	Guarantee     string        `help:"Delivery guarantee: best_effort, at_least_once (default) or exactly_once."`
	Priority      string        `help:"Priority: low, normal (default), high or critical."`
	Lease         time.Duration `help:"Lease duration. The agent loses the task unless it renews within this time."`
	MaxRetries    *int          `help:"Maximum number of retries after the first attempt."`
	termFlags     `embed:""`
	JSON          bool `name:"json" help:"Print JSON."`
}

func (*schedulePutCmd) Help() string {
	return `The cron fields are second (optional), minute, hour, day of month, month (1-12 or jan-dec) and day of week (0-7 or sun-sat; 0 and 7 are Sunday).

A field is "*" or a list of values, ranges and steps, such as "1,15", "mon-fri" and "*/10". If neither day field is "*", a day matches if either does. "?" means "*", and is allowed only in the day fields. "L", "W" and "#" are not supported. An expression that never fires, such as "0 0 30 2 *", is rejected.

The descriptors are @yearly, @annually, @monthly, @weekly, @daily, @midnight, @hourly and "@every DURATION". "@every 90s" counts from the moment when the expression was stored, and takes whole seconds up to 366 days.`
}

func (c *schedulePutCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	submit := submitCmd{What: c.What, Input: c.Input, Description: c.Description, Guarantee: c.Guarantee, Priority: c.Priority,
		Lease: c.Lease, MaxRetries: c.MaxRetries, termFlags: c.termFlags, Customer: c.Customer}
	if c.What == "" {
		submit.What = c.Name
	}
	task, err := submit.spec(con.in)
	if err != nil {
		return usageError{err}
	}
	s, err := cl.PutSchedule(ctx, api.Schedule{Name: c.Name, FleetID: c.Fleet, Cron: c.Cron, Zone: c.Zone, Task: task, Overlap: c.Overlap, Missed: c.Missed, Paused: c.Paused})
	if err != nil || c.JSON {
		return asJSON(con, s, err)
	}
	return printSchedule(con, &s)
}

type scheduleListCmd struct {
	apiFlags `embed:""`
	onePage  `embed:""`
	Fleet    string `help:"Only this fleet's schedules."`
}

func (*scheduleListCmd) Help() string {
	return `A task that a quota or a full node rejects is submitted again every second, for up to 30 s or until the next time is due. A rejection does not pause the schedule. "quorate doctor" warns while a schedule's last task was rejected, and quorate_l5_schedule_times_total counts the outcomes.`
}

func (c *scheduleListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	page, err := cl.Schedules(ctx, api.ScheduleFilter{FleetID: c.Fleet, Limit: c.Limit, Cursor: c.Cursor})
	if err != nil || c.JSON {
		return asJSON(con, page, err)
	}
	defer printNextCursor(con, page.NextCursor)
	return printList(con.out, "SCHEDULE FLEET CRON ZONE TASK NEXT LAST", page.Schedules, func(s api.Schedule) []string {
		next, last := "unknown", "-"
		if isPaused(&s) {
			next = "paused"
		} else if s.NextAt != nil {
			next = s.NextAt.Format(time.RFC3339)
		}
		if len(s.Recent) > 0 {
			last = outcomeOfFiring(s.Recent[0])
		}
		return []string{s.Name, s.FleetID, s.Cron, s.Zone, s.Task.Action + ":" + s.Task.Target, next, last}
	})
}

func isPaused(s *api.Schedule) bool { return s.Paused != nil && *s.Paused }

func outcomeOfFiring(f api.Firing) string {
	if f.Reason == "" {
		return f.Outcome
	}
	return f.Outcome + " (" + f.Reason + ")"
}

type scheduleGetCmd struct {
	scheduleFlags `embed:""`
	Name          string `arg:"" help:"Schedule name."`
	JSON          bool   `name:"json" help:"Print JSON."`
}

func (*scheduleGetCmd) Help() string {
	return `Every time is fired, skipped or rejected. A fired entry has the task's ID. A rejected entry has the error code of a rule, a quota or a full node. The reasons for a skip are:

overlap: The previous task was unfinished. The entry has its ID.

missed: The time passed during an outage. An entry counts at most 1,000 times at once, and then has at_least.

paused: Recorded when the schedule resumes.

changed: The expression or zone was replaced before the time could fire.

restored: The time lies between a backup and the start of the restored cluster. The old cluster may have fired it, so it is skipped whatever --missed says. "quorate schedule trigger" runs it.

The schedule keeps the counts and its last 20 entries; consecutive times with the same reason share an entry. Times that create no task also get a schedule_skip audit record.`
}

func (c *scheduleGetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	s, err := cl.Schedule(ctx, c.Fleet, c.Name)
	if err != nil || c.JSON {
		return asJSON(con, s, err)
	}
	return printSchedule(con, &s)
}

func printSchedule(con console, s *api.Schedule) error {
	lines := []string{fmt.Sprintf("overlap: %s, missed: %s, author: %s", s.Overlap, s.Missed, dash(s.Author))}
	if s.Task.Customer != "" {
		lines = append(lines, "customer: "+text.Shown(s.Task.Customer))
	}
	if isPaused(s) {
		lines = append(lines, "paused")
	}
	label := "next: "
	for _, t := range s.Upcoming {
		lines, label = append(lines, label+t.Format("Mon "+time.RFC3339)), "then: "
	}
	if n := s.Counts; n != nil {
		lines = append(lines, fmt.Sprintf("%d fired, %d skipped, %d rejected", n.Fired, n.Skipped, n.Rejected))
	}
	if s.Warning != "" {
		lines = append(lines, "warning: "+s.Warning)
	}
	if s.SkippedByRestore != nil {
		lines = append(lines, describeSkipped(s)...)
	}
	err := say(con.out, "schedule %s in fleet %s submits %s:%s at %q (%s)\n", s.Name, s.FleetID, s.Task.Action, s.Task.Target, s.Cron, s.Zone)
	for _, line := range lines {
		err = cmp.Or(err, say(con.out, "  %s\n", line))
	}
	if err != nil || len(s.Recent) == 0 {
		return err
	}
	return printList(con.out, "TIME OUTCOME TASK DETAIL", s.Recent, func(f api.Firing) []string {
		detail := f.Detail
		if f.FirstAt != nil {
			more := map[bool]string{true: "more than "}[f.AtLeast]
			detail = fmt.Sprintf("%s%d times since %s %s", more, f.Count, f.FirstAt.Format(time.RFC3339), detail)
		}
		return []string{f.At.Format(time.RFC3339), outcomeOfFiring(f), dash(f.TaskID), dash(detail)}
	})
}

// someSchedules holds the arguments of the commands that change several schedules.
type someSchedules struct {
	scheduleFlags `embed:""`
	Names         []string `arg:"" name:"name" help:"Schedule names."`
}

type schedulePauseCmd struct {
	someSchedules `embed:""`
}

func (c *schedulePauseCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Names, "paused %s\n", func(ctx context.Context, name string) error {
		_, err := cl.PauseSchedule(ctx, api.ScheduleRef{Name: name, FleetID: c.Fleet})
		return err
	})
}

type scheduleResumeCmd struct {
	someSchedules `embed:""`
}

func (c *scheduleResumeCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Names, "resumed %s\n", func(ctx context.Context, name string) error {
		_, err := cl.ResumeSchedule(ctx, api.ScheduleRef{Name: name, FleetID: c.Fleet})
		return err
	})
}

type scheduleRemoveCmd struct {
	someSchedules `embed:""`
}

func (c *scheduleRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Names, "deleted %s\n", func(ctx context.Context, name string) error { return cl.RemoveSchedule(ctx, c.Fleet, name) })
}
