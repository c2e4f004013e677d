package main

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type pitfallCmd struct {
	Report pitfallReportCmd `cmd:"" help:"Report a problem with a tool, and its fix."`
	Find   pitfallFindCmd   `cmd:"" help:"Search reported problems."`
	Remove pitfallRemoveCmd `cmd:"" help:"Delete pitfalls."`
}

func (*pitfallCmd) Help() string {
	return `Similar reports are merged and counted, unless their error codes differ. Codes include TS2307, ENOENT, "exit status 137" and HTTP statuses, but not line numbers, ports or IDs. A search finds any code. Secrets in a report are redacted.

A pitfall belongs to the token's fleet, or to --fleet, or to "default". A search returns only the fleets that the token may access.

written_by and fix_by identify the authors, and "quorate pitfall remove ID" deletes an incorrect pitfall. The HTTP API is at /v1/pitfalls.`
}

type pitfallReportCmd struct {
	apiFlags `embed:""`
	Tool     string `arg:"" help:"Tool name, such as git."`
	Error    string `arg:"" help:"Error message or description of the problem."`
	Fix      string `help:"Fix or workaround."`
	Agent    string `required:"" env:"QUORATE_AGENT_ID" help:"ID of the reporting agent."`
	Fleet    string `env:"QUORATE_FLEET_ID" help:"Fleet to share the pitfall with. Default: the token's fleet, or the fleet named default."`
	On       string `placeholder:"ACTION:TARGET" help:"Capability of the task that hit the problem. Set automatically when the command is started by quorate agent run."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

func (c *pitfallReportCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if action := os.Getenv("QUORATE_ACTION"); c.On == "" && action != "" {
		c.On = action + ":" + os.Getenv("QUORATE_TARGET")
	}
	in := api.NewPitfall{AgentID: c.Agent, FleetID: c.Fleet, Tool: c.Tool, Error: c.Error, Fix: c.Fix, Capability: c.On}
	p, err := cl.ReportPitfall(ctx, in)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "fleet_not_yours" && c.Fleet == os.Getenv("QUORATE_FLEET_ID") {
		in.FleetID = "" // the variable names the task's fleet, but a pool agent reports to its own
		p, err = cl.ReportPitfall(ctx, in)
	}
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	return say(con.out, "%s reported %d\n", p.PitfallID, p.Reports)
}

type pitfallFindCmd struct {
	apiFlags `embed:""`
	Words    []string `arg:"" optional:"" help:"Search terms. Pitfalls that match the most terms come first."`
	Tool     string   `help:"Filter by tool."`
	Fleet    string   `help:"Filter by fleet."`
	On       string   `placeholder:"ACTION:TARGET" help:"Filter by task capability."`
	Limit    int      `default:"20" help:"Maximum number of results."`
	JSON     bool     `name:"json" help:"Print JSON."`
}

func (c *pitfallFindCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	list, err := cl.Pitfalls(ctx, api.PitfallFilter{FleetID: c.Fleet, Tool: c.Tool, Keyword: strings.Join(c.Words, " "), Capability: c.On, Limit: c.Limit})
	if err != nil || c.JSON {
		return asJSON(con, list, err)
	}
	return printList(con.out, "ID REPORTS TOOL BY ERROR FIX", list.Pitfalls, func(p api.Pitfall) []string {
		return []string{p.PitfallID, strconv.Itoa(p.Reports), p.Tool, p.WrittenBy, p.Error, dash(p.Fix)}
	})
}

type pitfallRemoveCmd struct {
	apiFlags `embed:""`
	ID       []string `arg:"" help:"Pitfall IDs."`
	Reason   string   `help:"Reason to record in the audit log."`
}

func (c *pitfallRemoveCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	for _, id := range c.ID {
		if err := cl.RemovePitfall(ctx, id, c.Reason); err != nil {
			return err
		}
	}
	return say(con.out, "removed %d\n", len(c.ID))
}
