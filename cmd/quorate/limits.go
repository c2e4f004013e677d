package main

import (
	"context"
	"errors"
	"fmt"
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

type limitSetCmd struct {
	callerFlags `embed:""`
	Name        string        `arg:"" help:"Limit name."`
	Fleet       string        `help:"Fleet of the limit. Default: the token's fleet, or default."`
	Running     int           `env:"-" placeholder:"N" help:"Maximum tasks that run at once, over all keys."`
	RunningEach int           `env:"-" placeholder:"N" help:"Maximum tasks that run at once with one key."`
	Starts      int           `env:"-" placeholder:"N" help:"Maximum starts within --per, over all keys."`
	StartsEach  int           `env:"-" placeholder:"N" help:"Maximum starts within --per with one key."`
	Per         time.Duration `env:"-" placeholder:"DURATION" help:"Length of the sliding window for --starts and --starts-each."`
}

func (c *limitSetCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	l, err := cl.PutLimit(ctx, api.Limit{Name: c.Name, FleetID: c.Fleet, Running: c.Running, RunningEach: c.RunningEach, Starts: c.Starts, StartsEach: c.StartsEach, PerSeconds: c.Per.Seconds()})
	if err != nil {
		return err
	}
	return say(con.out, "limit %s is now in effect: %s\n", l.Name, formatFigures(&l))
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

func (c *limitRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return forEach(ctx, con, c.Name, "removed %s; tasks that name it wait until it exists again\n", func(ctx context.Context, name string) error { return cl.RemoveLimit(ctx, c.Fleet, name) })
}
