package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/coding/hook"
	"github.com/quorate/quorate/cmd/quorate/internal/coding/shell"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/logins"
	"github.com/quorate/quorate/node/api/cmdpattern"
	"github.com/quorate/quorate/node/api/textfile"
)

type hookExplainCmd struct {
	Line     string `arg:"" optional:"" help:"Shell line, quoted as one argument, or - for standard input. It is not run."`
	For      string `placeholder:"AGENT" help:"Coding agent whose fleet's patterns apply, such as codex. Default: the first connected one."`
	Patterns bool   `help:"List the fleet's patterns and the built-in ones instead."`
	JSON     bool   `name:"json" help:"Print JSON."`
}

// Help returns the details that --help prints.
func (*hookExplainCmd) Help() string {
	return `Prints each finding and its pattern. The hook does not parse existing scripts,
makefiles or package.json, and does not know the shell's aliases or inherited
variables.

The built-in patterns skip these names of scripts and targets. Other names
count, such as deploy-checkout, deploy-status-page, deploy:test and
test-and-deploy.

  - deploy, publish or release with exactly one of the words check, lint,
    status, plan, diff, validate, verify, help and logs, or after test; also
    release:notes.
  - Names that start or end with dry or dry-run.
  - Unit test files such as deploy_test.py, and sourced settings such as
    deploy.env.

A pattern in a rule pack is a list of these terms, separated by spaces:

  - ship.sh, ops/*.sh (first term): The program's file name; with a slash, the end of its path as written.
  - apply: The next operand. Options between operands are skipped.
  - "...": Any number of operands.
  - -f, --force, --env=prod: An option in any position, also as -uf or "--env prod".
  - ENV=prod: An assignment before the program or among its arguments.
  - deploy*: * stands for any characters. Only the names of options and variables are case-sensitive.
  - apply|delete: Either alternative.
  - deploy*|!deploy-docs: An alternative, unless one with "!" matches.
  - !--check: A command without that argument.`
}

// Run shows how the hook classifies a shell line.
func (c *hookExplainCmd) Run(ctx context.Context, con console) error {
	if c.Patterns == (c.Line != "") {
		return usageError{errors.New("pass either a shell line in quotes or --patterns")}
	}
	fleet, err := c.fleetPatterns(ctx, con)
	if err != nil {
		return err
	}
	if c.Patterns && c.JSON {
		return printJSON(con.out, fleet.All())
	} else if c.Patterns {
		return printList(con.out, "VERB MATCH", fleet.All(), func(p cmdpattern.Pattern) []string {
			if p.Exempt {
				return []string{strings.TrimSpace("exempt " + p.Verb), p.String()}
			}
			return []string{p.Verb, p.String()}
		})
	}
	if c.Line == "-" {
		b, err := textfile.ReadAll(con.in)
		if err != nil {
			return err
		}
		c.Line = string(b)
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	x := fleet.Explain(c.Line, dir)
	if c.JSON {
		return printJSON(con.out, x)
	}
	return table(con.out, "FINDING COMMAND DETAIL", explanationRows(x))
}

func (c *hookExplainCmd) fleetPatterns(ctx context.Context, con console) (hook.FleetPatterns, error) {
	var login *logins.Agent
	if c.For != "" {
		if login = logins.OfAgent(c.For); login == nil {
			return hook.FleetPatterns{}, fmt.Errorf("the coding agent %q is not connected; run `quorate connect`", c.For)
		}
	} else if all := logins.Agents(); len(all) > 0 {
		login = all[0]
	}
	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()
	fleet := hook.LoadPatterns(ctx, login)
	if login == nil {
		say(con.err, "No coding agent is connected, so only the built-in patterns apply.\n")
	} else if !fleet.Known() {
		say(con.err, "The fleet's rule packs could not be read, so their patterns may be missing.\n")
	}
	return fleet, nil
}

func explanationRows(x hook.Explanation) (rows [][]string) {
	if x.Error != "" {
		rows = append(rows, []string{"unknown", "-", x.Error + "; the line counts as every effect"})
	}
	if x.HumanOnly != "" {
		rows = append(rows, []string{"human-only", x.HumanOnly, "refused for agents"})
	}
	for _, e := range x.Effects {
		const maxPattern = 61 // with the ellipsis
		detail := display.Truncate("matches "+e.Pattern, maxPattern)
		if slices.Contains(x.Unruled, e.Verb) {
			detail += "; no bound rule names this verb"
		}
		if !e.Success {
			detail += "; the line's exit status hides its outcome"
		}
		if !e.Unknown {
			rows = append(rows, []string{e.Verb, e.Command, detail})
		}
	}
	for _, w := range x.Writes {
		rows = append(rows, writeRow(w))
	}
	for _, g := range x.Git {
		finding := "git"
		if g.Discards() {
			finding = "discard"
		}
		where := cmp.Or(strings.Join(g.Paths, " "), "the working tree of "+g.Dir)
		if len(g.Except) > 0 {
			where += ", except " + strings.Join(g.Except, " ")
		}
		rows = append(rows, []string{finding, g.Command, where})
	}
	if len(rows) == 0 {
		rows = append(rows, []string{"harmless", dash(strings.Join(x.Commands, "; ")), "no pattern applies"})
	}
	return rows
}

func writeRow(w shell.Write) []string {
	finding, where := "write", w.Path
	if w.Delete {
		finding = "delete"
	}
	if len(w.Names) > 0 {
		where = strings.Join(w.Names, " ") + " below " + where
	} else if w.Tree {
		where = "everything below " + where
	}
	return []string{finding, w.Command, where}
}
