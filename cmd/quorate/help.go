package main

import (
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
)

// commandGroups is the layout of the top-level help. Visible commands that are in no group are
// listed by name after the groups.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Get started", []string{"dev", "connect", "disconnect", "login", "console"}},
	{"Work", []string{"submit", "task", "action", "agent"}},
	{"Coordination", []string{"reservation", "handoff", "message", "pitfall"}},
	{"Quality and audit", []string{"gate", "eval", "blueprint", "compliance", "ledger"}},
	{"Access and integrations", []string{"token", "credential", "budget", "webhook", "local"}},
	{"Operations", []string{"start", "status", "doctor", "node", "keygen", "cluster", "backup", "restore"}},
}

// printHelp implements kong.HelpPrinter. It prints the overview or a command's help, followed by
// examples.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	var b strings.Builder
	command := ctx.Selected()
	if command == nil {
		command = ctx.Model.Node
		writeOverview(&b, command)
	} else if err := kong.DefaultHelpPrinter(options, ctx); err != nil {
		return err
	}
	if list := examplesOf(command); len(list) > 0 {
		say(&b, "\nExamples:\n  %s\n", display.Lines(strings.Join(list, "\n  ")))
	}
	_, err := io.WriteString(ctx.Stdout, b.String())
	return err
}

// writeOverview writes the top-level help: one line per command, without subcommands.
func writeOverview(b *strings.Builder, app *kong.Node) {
	say(b, "Usage: quorate <command> [flags]\n%s\n\n", app.Help)
	others := slices.DeleteFunc(slices.Clone(app.Children), func(c *kong.Node) bool { return c.Hidden })
	for _, group := range commandGroups {
		say(b, "%s\n", group.title)
		for _, name := range group.commands {
			i := slices.IndexFunc(others, func(c *kong.Node) bool { return c.Name == name })
			say(b, "  %-12s %s\n", name, strings.TrimSuffix(others[i].Help, "."))
			others = slices.Delete(others, i, i+1)
		}
	}
	var names []string
	for _, c := range others {
		names = append(names, c.Name)
	}
	say(b, "\nOther: %s\n", strings.Join(names, ", "))
	say(b, "Global flags: --config=FILE, --version, --help (for a command's flags)\n")
}
