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

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/textfile"
	"github.com/quorate/quorate/node/client"
)

type complianceCmd struct {
	List     packListCmd    `cmd:"" help:"List rule packs and the fleets they bind."`
	Show     packShowCmd    `cmd:"" help:"Print a rule pack."`
	Put      packPutCmd     `cmd:"" help:"Enter a rule pack; a version never changes."`
	Remove   packRemoveCmd  `cmd:"" help:"Remove a rule pack that binds no fleet."`
	Bind     packBindCmd    `cmd:"" help:"Check a fleet's intents against packs, in the order given; none ends it."`
	Validate validateCmd    `cmd:"" help:"Say what the rules would make of a task (JSON); exit code 1 when they refuse it."`
	Example  packExampleCmd `cmd:"" help:"Print a pack to start from."`
	Replay   replayCmd      `cmd:"" help:"Say what another rule pack, gate or ranking of agents would have decided last week, by the audit log."`
	Report   reportCmd      `cmd:"" help:"Write a page of HTML: what the rules decided, who approved, what is missing, and the proofs."`
}

// readText reads a file, or the standard input for "-", in whatever encoding it is
// marked with.
func readText(in io.Reader, name string) ([]byte, error) {
	if name != "-" {
		return textfile.ReadFile(name)
	}
	b, err := textfile.ReadAll(in)
	if err != nil {
		return nil, fmt.Errorf("standard input %w", err)
	}
	return b, nil
}

type packListCmd struct {
	apiFlags `embed:""`
	JSON     bool `name:"json" help:"Print JSON."`
}

// Run lists packs.
func (c *packListCmd) Run(ctx context.Context, con console) error {
	p, err := ask(c.apiFlags, func(cl *client.Client) (api.PackPage, error) { return cl.Packs(ctx) })
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	var rows [][]string
	for _, x := range p.Packs {
		rows = append(rows, []string{x.Name, strconv.Itoa(x.RuleCount), dash(x.Regulation), dash(strings.Join(x.Fleets, ",")), dash(x.EnteredBy),
			second(x.EnteredAt), short(x.SHA256, 16)})
	}
	table(con.out, "PACK RULES REGULATION FLEETS BY ENTERED SHA256", rows)
	return nil
}

type packShowCmd struct {
	apiFlags `embed:""`
	Name     string `arg:"" help:"ID@version."`
	JSON     bool   `name:"json" help:"Print JSON, with the rules as parsed."`
}

// Run prints a pack.
func (c *packShowCmd) Run(ctx context.Context, con console) error {
	p, err := ask(c.apiFlags, func(cl *client.Client) (api.RulePack, error) { return cl.Pack(ctx, c.Name) })
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	if isTerminal(con.out) {
		p.Text = shownLines(p.Text)
	}
	_, err = io.WriteString(con.out, p.Text)
	return err
}

type packPutCmd struct {
	apiFlags `embed:""`
	File     string `arg:"" help:"YAML file, - for the standard input."`
	By       string `help:"Who asks."`
}

// Run enters a pack.
func (c *packPutCmd) Run(ctx context.Context, con console) error {
	text, err := readText(con.in, c.File)
	if err != nil {
		return usageError{err}
	}
	p, err := ask(c.apiFlags, func(cl *client.Client) (api.RulePack, error) { return cl.PutPack(ctx, string(text), c.By) })
	if err != nil {
		return err
	}
	say(con.out, "%s, %d rules, sha256 %s\n", p.Name, p.RuleCount, p.SHA256)
	return nil
}

type packRemoveCmd struct {
	apiFlags `embed:""`
	Name     string `arg:"" help:"ID@version."`
}

// Run removes a pack.
func (c *packRemoveCmd) Run(ctx context.Context) error {
	cl, err := c.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	return cl.RemovePack(ctx, c.Name)
}

type packBindCmd struct {
	apiFlags `embed:""`
	Fleet    string   `arg:"" help:"Fleet."`
	Packs    []string `arg:"" optional:"" help:"ID@version each."`
	By       string   `help:"Who asks."`
}

// Run binds a fleet.
func (c *packBindCmd) Run(ctx context.Context, con console) error {
	b, err := ask(c.apiFlags, func(cl *client.Client) (api.FleetPacks, error) { return cl.BindFleet(ctx, c.Fleet, c.Packs, c.By) })
	if err != nil {
		return err
	}
	say(con.out, "fleet %s: %s\n", b.FleetID, dash(strings.Join(b.Packs, ", ")))
	return nil
}

type validateCmd struct {
	apiFlags `embed:""`
	Task     string   `arg:"" help:"Task as JSON: a file, or - for the standard input."`
	Agent    string   `help:"Who would perform it."`
	Pack     []string `help:"Ask these (ID@version) in place of the fleet's."`
	Try      string   `help:"Ask a pack that is not entered, too: a YAML file." placeholder:"FILE"`
	JSON     bool     `name:"json" help:"Print JSON."`
}

// Run validates a task.
func (c *validateCmd) Run(ctx context.Context, con console) error {
	req := api.ComplianceRequest{AgentID: c.Agent, Packs: c.Pack}
	b, err := readText(con.in, c.Task)
	if err == nil {
		if b, err = textfile.JSON(b); err != nil {
			err = fmt.Errorf("%s %w", c.Task, err)
		} else if e := text.Take(b, &req.Task); e != nil {
			err = fmt.Errorf("%s: %w", c.Task, inWords(e))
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
	d, err := ask(c.apiFlags, func(cl *client.Client) (api.ComplianceDecision, error) { return cl.Validate(ctx, req) })
	if err != nil {
		return err
	}
	if c.JSON {
		err = printJSON(con.out, d)
	} else {
		printDecision(con.out, d)
	}
	if err == nil && d.Decision == "refuse" {
		return api.Errorf(403, 7, "rule_violated", api.RetryNo, "the rules refuse it").WithHint("each violated rule above says what is missing")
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
	var rows [][]string
	for _, v := range d.Violations {
		rows = append(rows, []string{v.Rule, v.Effect, dash(v.Reference), v.Message, v.Why})
	}
	if len(rows) > 0 {
		table(w, "RULE EFFECT REFERENCE MESSAGE WHY", rows)
	}
}

type packExampleCmd struct {
	Name string `arg:"" optional:"" help:"gdpr-basics (default), ai-act-records, soc2-basics or dtac-basics."`
}

// Run prints an example.
func (c packExampleCmd) Run(con console) error {
	all := node.ExamplePacks()
	text, ok := all[cmp.Or(c.Name, "gdpr-basics")]
	if !ok {
		return usageError{fmt.Errorf("%q is none of %s", c.Name, strings.Join(slices.Sorted(maps.Keys(all)), ", "))}
	}
	_, err := con.out.Write(text)
	return err
}
