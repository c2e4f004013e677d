package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

// limitFlags put a submitted task under a limit. They are not read from the environment, where --limit would
// clash with the page size of the list commands.
type limitFlags struct {
	Limit    string `env:"-" placeholder:"NAME" help:"Concurrency or rate limit that the task counts against; see quorate limit set."`
	LimitKey string `env:"-" placeholder:"KEY" help:"The task's key within --limit, such as a customer ID."`
}

func (f limitFlags) taskLimit() (*api.TaskLimit, error) {
	switch {
	case f.Limit != "":
		return &api.TaskLimit{Name: f.Limit, Key: f.LimitKey}, nil
	case f.LimitKey != "":
		return nil, errors.New("--limit-key requires --limit")
	}
	return nil, nil
}

func formatTaskLimit(l *api.TaskLimit) string {
	if l.Key == "" {
		return text.Shown(l.Name)
	}
	return text.Shown(l.Name) + ", key " + text.Shown(l.Key)
}

type limitCmd struct {
	Set    limitSetCmd    `cmd:"" help:"Create or replace a concurrency and rate limit. It also applies to waiting tasks."`
	Get    limitGetCmd    `cmd:"" help:"Show a limit and its usage."`
	List   limitListCmd   `cmd:"" help:"List limits and their usage."`
	Remove limitRemoveCmd `cmd:"" help:"Delete limits. Tasks that name a deleted limit wait until it exists again."`
}

func (*limitCmd) Help() string {
	return `A task takes a slot and reserves a start when it becomes ready. The start counts for one window from when an agent leases the task, and is returned if the task ends before any lease.

A reserved start does not age, so agents that return after an outage get at most one window's worth of tasks at once.

The slot is freed when the task completes, fails, expires, is released, is cancelled or times out. Each later attempt is a new start. A steal or a handoff keeps the slot, and is not a start.

A suspended task frees its slot and needs one to resume, which is not a start. An unknown exactly_once task keeps its slot until its outcome is known, because the effect may still be running.

A slot that was granted under --unfinished lasts through suspensions, retries, continuations and a rollback, and only its first attempt is a start.`
}

type limitSetCmd struct {
	callerFlags `embed:""`
	Name        string        `arg:"" help:"Limit name."`
	Fleet       string        `help:"Fleet of the limit. Default: the token's fleet, or default."`
	Running     int           `env:"-" placeholder:"N" help:"Maximum tasks that run at once, over all keys."`
	RunningEach int           `env:"-" placeholder:"N" help:"Maximum tasks that run at once with one key."`
	Starts      int           `env:"-" placeholder:"N" help:"Maximum starts within --per, over all keys."`
	StartsEach  int           `env:"-" placeholder:"N" help:"Maximum starts within --per with one key."`
	Per         time.Duration `env:"-" placeholder:"DURATION" help:"Length of the sliding window for --starts and --starts-each."`
	Unfinished  bool          `env:"-" help:"A started task keeps its slot until it finishes, also while it waits."`
}

func (*limitSetCmd) Help() string {
	return `Set at least one figure; one that is omitted or 0 restricts nothing. --starts and --starts-each require --per. The limit applies only to those tasks of its fleet that name it. The command warns if no task counts against the limit at the moment, and no declaration or schedule names it.

New figures apply to waiting tasks at once. After you lower a figure, ready tasks wait again, and running tasks finish. A new rate or a longer window does not count starts that the old figures did not keep.

Writing needs the role submitter. If an admin last wrote a limit, other roles get limit_set_by_admin when they change or delete it, so an operator can override an application's figures. Writing the same figures succeeds, and deleting the limit ends the override.

A restore loses the starts after the backup, so a limit with a rate allows no start for one window. Changing its figures ends that pause.`
}

func (c *limitSetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	l, err := cl.PutLimit(ctx, api.Limit{Name: c.Name, FleetID: c.Fleet, Running: c.Running, RunningEach: c.RunningEach, Starts: c.Starts, StartsEach: c.StartsEach,
		PerSeconds: c.Per.Seconds(), Unfinished: c.Unfinished})
	if err != nil {
		return err
	}
	if err := say(con.out, "limit %s is now in effect: %s\n", l.Name, formatFigures(&l)); err != nil {
		return err
	}
	if isLimitUnused(ctx, cl, &l) {
		say(con.err, "warning: no task or declaration uses limit %s in fleet %s at the moment\n"+
			"A limit covers only the tasks that name it, as with `quorate submit --limit NAME`, once they are due to start.\n"+
			"To stop a whole queue, an administrator can run `quorate pause --fleet %[2]s --capability ACTION:TARGET`.\n",
			text.Shown(l.Name), text.Shown(l.FleetID))
	}
	return nil
}

// limitUsageTimeout bounds the time for which an unavailable shard delays `limit set`.
const limitUsageTimeout = 3 * time.Second

// isLimitUnused reports whether no task counts against a limit, and no declaration or schedule names it. It returns
// false if it cannot tell.
func isLimitUnused(ctx context.Context, cl *client.Client, l *api.Limit) bool {
	ctx, cancel := context.WithTimeout(ctx, limitUsageTimeout)
	defer cancel()
	stored, err := cl.Limit(ctx, l.FleetID, l.Name)
	if err != nil || stored.Usage == nil || *stored.Usage != (api.LimitUsage{}) {
		return false
	}
	declared, err := cl.Declarations(ctx, l.FleetID)
	if err != nil || slices.ContainsFunc(declared.Declarations, func(d api.StoredDeclaration) bool { return d.Limit == l.Name }) {
		return false
	}
	namesLimit := func(s api.Schedule) bool { return s.Task.Limit != nil && s.Task.Limit.Name == l.Name }
	filter := api.ScheduleFilter{FleetID: l.FleetID, Limit: api.MaxPage}
	for {
		page, err := cl.Schedules(ctx, filter)
		if err != nil || slices.ContainsFunc(page.Schedules, namesLimit) {
			return false
		}
		if page.NextCursor == "" {
			return true
		}
		filter.Cursor = page.NextCursor
	}
}

// formatFigures describes what a limit allows.
func formatFigures(l *api.Limit) string {
	if l.Missing {
		return "does not exist"
	}
	per := time.Duration(l.PerSeconds * float64(time.Second)).Round(time.Millisecond).String()
	var parts []string
	for _, f := range []struct {
		most int
		unit string
	}{{l.Running, "running"}, {l.RunningEach, "running per key"}, {l.Starts, "starts in " + per}, {l.StartsEach, "starts per key in " + per}} {
		if f.most > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", f.most, f.unit))
		}
	}
	if l.Unfinished {
		parts = append(parts, "counting unfinished tasks")
	}
	return strings.Join(parts, ", ")
}

func printLimits(con console, list []api.Limit) error {
	return printList(con.out, "FLEET NAME RUNNING WAITING STARTS KEYS ALLOWS", list, func(l api.Limit) []string {
		u := l.Usage
		return []string{l.FleetID, l.Name, strconv.Itoa(u.Running), strconv.Itoa(u.Waiting), strconv.Itoa(u.RecentStarts), strconv.Itoa(u.Keys), formatFigures(&l)}
	})
}

type limitGetCmd struct {
	clusterView `embed:""`
	Name        string `arg:"" help:"Limit name."`
	Fleet       string `help:"Fleet of the limit. Default: the token's fleet, or default."`
}

func (*limitGetCmd) Help() string {
	return `Reading needs the role viewer. The API has PUT, GET and DELETE /v1/limits/{name}?fleet_id=, and GET /v1/limits. A PUT replaces all figures. There and in "quorate apply" (kind: limit), the fields are running, running_each, starts, starts_each, per_seconds and fleet_id.`
}

func (c *limitGetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	l, err := cl.Limit(ctx, c.Fleet, c.Name)
	if err != nil || c.JSON {
		return asJSON(con, l, err)
	}
	return printLimits(con, []api.Limit{l})
}

type limitListCmd struct {
	clusterView `embed:""`
	Fleet       string `env:"-" help:"Filter by fleet."`
}

func (*limitListCmd) Help() string {
	return `"quorate task why ID" names the figure that a task waits for. "quorate limit list" shows each limit's usage: running, waiting, recent_starts and the number of active keys. It marks a limit that tasks wait for but that does not exist as "missing", and "quorate doctor" warns of it. The metrics are quorate_l5_limit_running, quorate_l5_limit_waiting and quorate_l5_limit_recent_starts.`
}

func (c *limitListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	v, err := cl.Limits(ctx, api.LimitFilter{FleetID: c.Fleet})
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	return printLimits(con, v.Limits)
}

type limitRemoveCmd struct {
	callerFlags `embed:""`
	Name        []string `arg:"" help:"Limit names."`
	Fleet       string   `help:"Fleet of the limits. Default: the token's fleet, or default."`
}

func (*limitRemoveCmd) Help() string {
	return `Deleting a limit stops its tasks from starting, and forgets its recent starts. To let a backlog run, raise the figures instead.`
}

func (c *limitRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Name, "removed %s; tasks that name it wait until it exists again\n", func(ctx context.Context, name string) error { return cl.RemoveLimit(ctx, c.Fleet, name) })
}
