package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

type pauseSubject struct {
	callerFlags `embed:""`
	Fleet       string `env:"-" help:"Fleet name."`
	Capability  string `env:"-" placeholder:"ACTION:TARGET" help:"Capability, in that fleet or in all; either part may contain *."`
	Task        string `env:"-" placeholder:"ID" task:"" help:"A task and all that descend from it."`
	JSON        bool   `name:"json" help:"Print JSON."`
}

func (c *pauseSubject) pause() api.Pause {
	return api.Pause{FleetID: c.Fleet, Capability: c.Capability, TaskID: c.Task}
}

type pauseCmd struct {
	pauseSubject `embed:""`
	Reason       string `env:"-" help:"Reason, which status, task why and the audit log show."`
	List         bool   `env:"-" help:"List the pauses, and change nothing."`
}

func (*pauseCmd) Help() string {
	return `Pausing and resuming need the admin role. A fleet's admin cannot end the pause of a cluster administrator.

A pause covers a fleet's tasks, not its agents. To stop a pool's work for others, pause the capability or disable the pool.

Pauses are independent: a task starts when none covers it. A task's pause reaches 31 generations below it, and that of a tree's root reaches all.`
}

func (c *pauseCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.List {
		list, err := cl.Pauses(ctx)
		if err != nil || c.JSON {
			return asJSON(con, list, err)
		}
		return printPauses(con.out, list.Pauses...)
	}
	p := c.pause()
	if p == (api.Pause{}) {
		return usageError{errors.New("give --fleet, --capability, --task or --list")}
	}
	p.Reason = c.Reason
	p, err := cl.PauseTasks(ctx, p)
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	if page, err := cl.Tasks(ctx, api.TaskFilter{FleetID: p.FleetID, Limit: 1}); c.Fleet != "" && err == nil && len(page.Tasks) == 0 && page.NextCursor == "" {
		say(con.err, "warning: fleet %s has no tasks; check its name. A pause does not stop a pool's work for other fleets\n", p.FleetID)
	}
	return printPauses(con.out, p)
}

type resumeCmd struct {
	pauseSubject `embed:""`
}

func (*resumeCmd) Help() string {
	return `Without --fleet, --capability or --task, a cluster administrator ends the pause of "quorate restore --paused". Stop the original cluster first, or both will run the same work. Other pauses stay. The command then lists the scheduled times that the restore has skipped.`
}

func (c *resumeCmd) Run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	p := c.pause()
	if p == (api.Pause{}) {
		for _, x := range k.Path { // an unset shell variable must not resume a drill
			if x.Flag != nil && slices.Contains([]string{"fleet", "capability", "task"}, x.Flag.Name) {
				return usageError{fmt.Errorf("--%s is empty", x.Flag.Name)}
			}
		}
		list, err := cl.Pauses(ctx)
		if err != nil {
			return err
		}
		p.Cluster = slices.ContainsFunc(list.Pauses, func(x api.Pause) bool { return x.Cluster })
		if !p.Cluster {
			return usageError{errors.New("the cluster is not paused by a restore; give --fleet, --capability or --task")}
		}
	}
	others, err := cl.ResumeTasks(ctx, p)
	if err != nil {
		return err
	}
	out := resumeResult{PauseList: others}
	if p.Cluster {
		if out.Schedules, err = schedulesWithSkippedTimes(ctx, cl); err != nil { // the cluster has resumed, so this is no failure
			_ = say(con.err, "warning: cannot list the scheduled times that the restore has skipped; run quorate doctor: %v\n", err)
		}
	}
	if c.JSON {
		return asJSON(con, out, nil)
	}
	return cmp.Or(say(con.out, "resumed %s\n", p.Subject()), printPauses(con.out, others.Pauses...), printSkippedTimes(con, out.Schedules))
}

// resumeResult holds the remaining pauses, and the schedules whose times a restore has skipped.
type resumeResult struct {
	api.PauseList
	Schedules []api.Schedule `json:"schedules,omitempty"`
}

func printPauses(w io.Writer, pauses ...api.Pause) (err error) {
	for _, p := range pauses {
		err = cmp.Or(err, say(w, "%s\n", text.Shown(p.Describe())))
	}
	return err
}
