package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type scheduleCmd struct {
	Put    schedulePutCmd    `cmd:"" help:"Create or replace a schedule. A paused schedule stays paused."`
	List   scheduleListCmd   `cmd:"" help:"List schedules with their next and last firings."`
	Get    scheduleGetCmd    `cmd:"" help:"Show a schedule, its next times and its recent firings."`
	Pause  schedulePauseCmd  `cmd:"" help:"Pause schedules. Their unfinished tasks continue."`
	Resume scheduleResumeCmd `cmd:"" help:"Resume schedules. The times during the pause do not fire."`
	Remove scheduleRemoveCmd `cmd:"" help:"Delete schedules. Their tasks are kept."`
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
	Guarantee     string        `help:"Delivery guarantee: best_effort, at_least_once (default) or exactly_once."`
	Priority      string        `help:"Priority: low, normal (default), high or critical."`
	Lease         time.Duration `help:"Lease duration. The agent loses the task unless it renews within this time."`
	MaxRetries    *int          `help:"Maximum number of retries after the first attempt."`
	termFlags     `embed:""`
	JSON          bool `name:"json" help:"Print JSON."`
}

func (c *schedulePutCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	submit := submitCmd{What: c.What, Input: c.Input, Description: c.Description, Guarantee: c.Guarantee, Priority: c.Priority,
		Lease: c.Lease, MaxRetries: c.MaxRetries, termFlags: c.termFlags}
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

func (c *scheduleGetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	s, err := cl.Schedule(ctx, c.Fleet, c.Name)
	if err != nil || c.JSON {
		return asJSON(con, s, err)
	}
	return printSchedule(con, &s)
}

func printSchedule(con console, s *api.Schedule) error {
	lines := []string{fmt.Sprintf("overlap: %s, missed: %s, author: %s", s.Overlap, s.Missed, dash(s.Author))}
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
