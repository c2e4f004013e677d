package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

type complianceCmd struct {
	List     packListCmd    `cmd:"" help:"List rule packs and the fleets bound to them."`
	Show     packShowCmd    `cmd:"" help:"Print a rule pack."`
	Put      packPutCmd     `cmd:"" help:"Upload a rule pack. Versions are immutable."`
	Remove   packRemoveCmd  `cmd:"" help:"Delete a rule pack that no fleet is bound to."`
	Bind     packBindCmd    `cmd:"" help:"Set the rule packs that apply to a fleet."`
	Validate validateCmd    `cmd:"" help:"Check a task against the rules without submitting it. Exits with 1 if they reject it."`
	Example  packExampleCmd `cmd:"" help:"Print an example rule pack."`
	Replay   replayCmd      `cmd:"" help:"Replay the audit log against another rule pack, gate or agent ranking."`
	Report   reportCmd      `cmd:"" help:"Generate an HTML report of rule decisions, approvals, gaps and proofs."`
}

type packListCmd struct {
	apiFlags `embed:""`
	JSON     bool `name:"json" help:"Print JSON."`
}

// Run lists packs.
func (c *packListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	p, err := cl.Packs(ctx)
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	return printList(con.out, "PACK RULES REGULATION FLEETS BY ENTERED SHA256", p.Packs, func(x api.RulePack) []string {
		return []string{x.Name, strconv.Itoa(x.RuleCount), dash(x.Regulation), dash(strings.Join(x.Fleets, ",")), dash(x.EnteredBy),
			utcTime(x.EnteredAt), short(x.SHA256, 16)}
	})
}

type packShowCmd struct {
	apiFlags `embed:""`
	Name     string `arg:"" help:"Rule pack as ID@version."`
	JSON     bool   `name:"json" help:"Print JSON, including the parsed rules."`
}

// Run prints a pack.
func (c *packShowCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	p, err := cl.Pack(ctx, c.Name)
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	if isTerminal(con.out) {
		p.Text = display.EscapeLines(p.Text)
	}
	_, err = io.WriteString(con.out, p.Text)
	return err
}

type packPutCmd struct {
	apiFlags `embed:""`
	File     string `arg:"" help:"YAML file, or - for standard input."`
	By       string `help:"Name to record in the audit log."`
}

// Run uploads a pack.
func (c *packPutCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	text, err := readText(con.in, c.File)
	if err != nil {
		return usageError{err}
	}
	p, err := cl.PutPack(ctx, string(text), c.By)
	if err != nil {
		return err
	}
	say(con.out, "%s, %d rules, sha256 %s\n", p.Name, p.RuleCount, p.SHA256)
	return nil
}

type packRemoveCmd struct {
	apiFlags `embed:""`
	Name     string `arg:"" help:"Rule pack as ID@version."`
}

// Run removes a pack.
func (c *packRemoveCmd) Run(ctx context.Context, cl *client.Client) error {
	return cl.RemovePack(ctx, c.Name)
}

type packBindCmd struct {
	apiFlags `embed:""`
	Fleet    string   `arg:"" help:"Fleet ID."`
	Packs    []string `arg:"" optional:"" help:"Rule packs as ID@version, in evaluation order. Omit them to unbind the fleet."`
	By       string   `help:"Name to record in the audit log."`
}

// Run binds a fleet to packs.
func (c *packBindCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	b, err := cl.BindFleet(ctx, c.Fleet, c.Packs, c.By)
	if err != nil {
		return err
	}
	say(con.out, "fleet %s: %s\n", b.FleetID, dash(strings.Join(b.Packs, ", ")))
	return nil
}

type validateCmd struct {
	apiFlags `embed:""`
	Task     string   `arg:"" help:"JSON file with the task, or - for standard input."`
	Agent    string   `help:"Agent that would run the task."`
	Pack     []string `help:"Check against these packs (ID@version) instead of the fleet's."`
	Try      string   `help:"Also check against this YAML rule pack, without uploading it." placeholder:"FILE"`
	JSON     bool     `name:"json" help:"Print JSON."`
}

// Run validates a task.
func (c *validateCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	req := api.ComplianceRequest{AgentID: c.Agent, Packs: c.Pack}
	b, err := readText(con.in, c.Task)
	if err == nil {
		if b, err = textfile.JSON(b); err != nil {
			err = fmt.Errorf("%s %w", c.Task, err)
		} else if e := text.Take(b, &req.Task); e != nil {
			err = fmt.Errorf("%s: %w", c.Task, plainError(e))
		}
	}
	if err == nil && c.Try != "" {
		if b, err = readText(con.in, c.Try); err == nil && len(b) == 0 {
			err = fmt.Errorf("%s is empty", c.Try)
		}
		req.Text = string(b)
	}
	if err != nil {
		return usageError{err}
	}
	d, err := cl.Validate(ctx, req)
	if err != nil {
		return err
	}
	if c.JSON {
		err = printJSON(con.out, d)
	} else {
		printDecision(con.out, d)
	}
	if err == nil && d.Decision == "refuse" {
		return api.Errorf(403, 7, "rule_violated", api.RetryNo, "the rules reject the task").WithHint("see the violated rules above")
	}
	return err
}

func printDecision(w io.Writer, d api.ComplianceDecision) {
	say(w, "%s: %d rules of %s\n", strings.ReplaceAll(d.Decision, "_", " "), d.Triggered, dash(strings.Join(d.Packs, ", ")))
	if d.Approvers > 0 {
		say(w, "  approvers needed  %d\n", d.Approvers)
	}
	if d.Guarantee != "" {
		say(w, "  level needed      %s\n", d.Guarantee)
	}
	if len(d.Violations) > 0 {
		printList(w, "RULE EFFECT REFERENCE MESSAGE WHY", d.Violations, func(v api.Violation) []string {
			return []string{v.Rule, v.Effect, dash(v.Reference), v.Message, v.Why}
		})
	}
}

type packExampleCmd struct {
	Name string `arg:"" optional:"" help:"Example to print: gdpr-basics (default), ai-act-records, soc2-basics or dtac-basics."`
}

// Run prints an example.
func (c packExampleCmd) Run(con console) error {
	all := node.ExamplePacks()
	text, ok := all[cmp.Or(c.Name, "gdpr-basics")]
	if !ok {
		return usageError{fmt.Errorf("unknown example %q; use one of %s", c.Name, strings.Join(slices.Sorted(maps.Keys(all)), ", "))}
	}
	_, err := con.out.Write(text)
	return err
}
