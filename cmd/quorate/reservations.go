package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/worktree"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type reservationCmd struct {
	Hold    reservationHoldCmd    `cmd:"" help:"Reserve files or a named resource for an agent."`
	List    reservationListCmd    `cmd:"" help:"List held and queued reservations."`
	Release reservationReleaseCmd `cmd:"" help:"Release reservations."`
	Rule    reservationRuleCmd    `cmd:"" help:"Show or set whether reservations conflict across working trees and fleets."`
}

func (*reservationCmd) Help() string {
	return `A reservation belongs to the token's fleet, or to --fleet, or to "default". Named resources are scoped to their fleet. Lists and releases cover only the fleets that the token may access. An agent token without a fleet has no access to a closed fleet. A caller that may not access every fleet sees only that another fleet's reservation exists and when it expires.

"quorate reserve", "quorate release" and "quorate reservations" are aliases for hold, release and list.`
}

// resourceFlags selects the files or named resource of a reservation. The repository defaults to that of
// the current git working tree.
type resourceFlags struct {
	Path       []string `arg:"" optional:"" help:"Paths in the current working tree, or glob patterns with *, ? and **."`
	Repository string   `placeholder:"URL" help:"Origin URL of the repository. Paths are then relative to its root. Default: the current repository."`
	Name       string   `help:"Named resource instead of files, such as deploy:staging."`
}

// owner identifies the owner of a reservation. Inside an agent's command, the agent and task come
// from the environment.
type owner struct {
	Agent   string `env:"QUORATE_AGENT_ID" help:"Agent that owns the reservation."`
	Task    string `env:"QUORATE_TASK_ID" task:"" help:"Task that owns the reservation. The reservation ends with the task."`
	Session string `help:"Session that owns the reservation."`
}

type reservationHoldCmd struct {
	apiFlags      `embed:""`
	resourceFlags `embed:""`
	owner         `embed:""`
	Fleet         string        `help:"Fleet of the agent. Default: the token's fleet, or the fleet named default."`
	Shared        bool          `help:"Take a shared reservation, which conflicts only with exclusive ones."`
	Reason        string        `help:"Reason shown to other agents."`
	For           time.Duration `default:"10m" help:"Duration of the reservation. Repeat the command to renew it."`
	Wait          time.Duration `help:"How long to wait in the queue. Default: fail immediately on a conflict."`
	JSON          bool          `name:"json" help:"Print JSON."`
}

func (*reservationHoldCmd) Help() string {
	return `The command exits with 1 if another agent holds the resource, or still holds it when --wait expires. Inside a command started by "quorate agent run", --agent is optional, and reservations are released when the task finishes.

A repository is identified by its origin URL in lower case, without scheme, user, port or .git. A repository without an origin is identified as HOST:PATH.

Paths are relative to the root of the working tree, normalized and case-insensitive. "./a", "a//b/../a" and "A" all refer to the file "a". A directory ends with a slash.

In a glob pattern, "*" matches any text and "?" matches one character within a path segment. "**" matches any number of directories, and {a,b} matches either alternative. Two patterns conflict if any file could match both.`
}

// request builds a reservation request from the flags.
func (w *resourceFlags) request(ctx context.Context) (r api.NewReservation, err error) {
	r = api.NewReservation{Repository: w.Repository, Name: w.Name, Paths: w.Path}
	if w.Name != "" && (len(w.Path) > 0 || w.Repository != "") {
		return r, usageError{errors.New("--name cannot be combined with paths or --repository")}
	}
	if w.Name != "" || w.Repository != "" || len(w.Path) == 0 {
		return r, nil
	}
	dir, err := os.Getwd()
	if err != nil {
		return r, err
	}
	t, err := worktree.Of(ctx, "")
	if err != nil {
		return r, usageError{fmt.Errorf("not in a git working tree; pass --repository: %w", err)}
	}
	r.Repository, r.Tree, r.Paths = t.Repository, t.ID, nil
	for _, p := range w.Path {
		p, err := t.Path(dir, p)
		if err != nil {
			return r, usageError{err}
		}
		r.Paths = append(r.Paths, p)
	}
	return r, nil
}

// Run acquires a reservation. If --wait expires first, Run removes the request from the queue and fails.
func (c *reservationHoldCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	r, err := c.request(ctx)
	if err != nil {
		return err
	}
	if c.Agent == "" || r.Name == "" && len(r.Paths) == 0 {
		return usageError{errors.New("specify --agent and either paths or --name")}
	}
	r.AgentID, r.TaskID, r.SessionID = c.Agent, c.Task, c.Session
	r.FleetID, r.Reason, r.TTLSeconds, r.NoWait = c.Fleet, c.Reason, c.For.Seconds(), c.Wait <= 0
	if c.Shared {
		r.Mode = api.ModeShared
	}
	v, err := awaitReservation(ctx, cl, r, c.Wait)
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	if err := say(con.out, "%s epoch %d until %s\n", v.ReservationID, v.Epoch, v.EndsAt.Format(time.RFC3339)); err != nil {
		return err
	}
	for _, h := range v.Beside {
		say(con.err, "also reserved by %s in %s until %s%s\n", h.AgentID, h.Tree, h.EndsAt.Format(time.RFC3339), display.Reason(h.Reason))
	}
	return nil
}

// awaitReservation repeats the request until the reservation is granted or wait expires. Repeating the
// request keeps its position in the queue.
func awaitReservation(ctx context.Context, cl *client.Client, r api.NewReservation, wait time.Duration) (api.Reservation, error) {
	if wait > 0 {
		defer explainWait(ctx, "a conflicting reservation to end; `quorate reservation list` shows its holder")()
	}
	end := time.Now().Add(wait)
	for {
		v, err := cl.Reserve(ctx, r, min(time.Until(end), time.Duration(r.TTLSeconds*float64(time.Second))/2))
		if err != nil || v.State == api.ReservationHeld {
			return v, err
		}
		if time.Until(end) > 0 && ctx.Err() == nil {
			continue
		}
		leave, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		if err := cl.Release(leave, v.ReservationID, ""); err != nil {
			return v, err
		}
		var who []string
		for _, h := range v.WaitsFor {
			who = append(who, h.AgentID+display.Reason(h.Reason))
		}
		return v, api.Errorf(409, 5, "in_line", api.RetryNo, "reserved by %s", strings.Join(who, ", ")).WithHint("increase --wait, or do other work first")
	}
}

type reservationListCmd struct {
	apiFlags      `embed:""`
	resourceFlags `embed:""`
	Agent         string `help:"Filter by agent."`
	Task          string `task:"" help:"Filter by task."`
	Session       string `help:"Filter by session."`
	JSON          bool   `name:"json" help:"Print JSON."`
}

// Run lists the reservations that match the filters.
func (c *reservationListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	r, err := c.request(ctx)
	if err != nil {
		return err
	}
	if len(r.Paths) > 1 {
		return usageError{errors.New("specify at most one path or pattern")}
	}
	f := api.ReservationFilter{AgentID: c.Agent, TaskID: c.Task, SessionID: c.Session, Repository: r.Repository, Name: r.Name, Limit: api.MaxPage}
	if len(r.Paths) > 0 {
		f.Path = r.Paths[0]
	}
	all, err := allReservations(ctx, cl, f)
	if err != nil || c.JSON {
		return asJSON(con, api.ReservationPage{Reservations: all}, err)
	}
	return printList(con.out, "ID STATE MODE AGENT TASK ENDS-IN RESOURCE REASON", all, func(r api.Reservation) []string {
		what := r.Name
		if r.Repository != "" {
			what = r.Repository + ": " + strings.Join(r.Paths, " ")
		}
		return []string{r.ReservationID, r.State, r.Mode, r.AgentID, dash(r.TaskID), time.Until(*r.EndsAt).Round(time.Second).String(), what, dash(r.Reason)}
	})
}

func allReservations(ctx context.Context, cl *client.Client, f api.ReservationFilter) (list []api.Reservation, err error) {
	list = []api.Reservation{}
	for {
		p, err := cl.Reservations(ctx, f)
		if err != nil {
			return nil, err
		}
		list = append(list, p.Reservations...)
		if f.Cursor = p.NextCursor; f.Cursor == "" {
			return list, nil
		}
	}
}

type reservationReleaseCmd struct {
	apiFlags      `embed:""`
	resourceFlags `embed:""`
	owner         `embed:""`
	ID            []string `name:"id" help:"IDs of reservations to release, regardless of owner."`
	Reason        string   `help:"Reason to record in the audit log."`
}

// Run releases reservations by ID, or by owner and optionally by path or name.
func (c *reservationReleaseCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	r, err := c.request(ctx)
	if err != nil {
		return err
	}
	for _, id := range c.ID {
		if err := cl.Release(ctx, id, c.Reason); err != nil {
			return err
		}
	}
	if len(c.ID) > 0 {
		return say(con.out, "released %d\n", len(c.ID))
	}
	if c.Agent == "" && c.Task == "" && c.Session == "" {
		return usageError{errors.New("specify --agent, --task, --session or --id")}
	}
	f := api.ReservationFilter{AgentID: c.Agent, TaskID: c.Task, SessionID: c.Session, Repository: r.Repository, Name: r.Name}
	if len(r.Paths) == 0 {
		r.Paths = []string{""}
	}
	done := 0
	for _, f.Path = range r.Paths {
		out, err := cl.ReleaseAll(ctx, f, c.Reason)
		if err != nil {
			return err
		}
		done += out.Released
	}
	return say(con.out, "released %d\n", done)
}

type reservationRuleCmd struct {
	apiFlags `embed:""`
	Fleet    string `default:"*" help:"Fleet to show or change; * is the default for all fleets."`
	Strict   *bool  `negatable:"" help:"Make reservations conflict across all working trees of a repository."`
	Across   *bool  `name:"across-fleets" negatable:"" help:"Make file reservations conflict with those of other fleets that also set this option."`
	Remove   bool   `help:"Remove the fleet's setting, so that the default applies."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (*reservationRuleCmd) Help() string {
	return `File reservations conflict across two fleets only if both fleets opt in with "quorate reservation rule --fleet F --across-fleets". Use "--fleet '*'" to set the default for fleets without their own rule.`
}

// Run prints or sets a fleet's reservation rule.
func (c *reservationRuleCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.Remove {
		if err := cl.RemoveReservationRule(ctx, c.Fleet); err != nil {
			return err
		}
	}
	v, err := cl.ReservationRule(ctx, c.Fleet)
	if err == nil && !c.Remove && (c.Strict != nil || c.Across != nil) {
		if _, err := cl.SetReservationRule(ctx, api.ReservationRule{FleetID: c.Fleet, Strict: valueOr(c.Strict, v.Strict), Across: valueOr(c.Across, v.Across)}); err != nil {
			return err
		}
		v, err = cl.ReservationRule(ctx, c.Fleet)
	}
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	return say(con.out, "fleet %s: strict %t, across fleets %t\n", c.Fleet, v.Strict, v.Across)
}
