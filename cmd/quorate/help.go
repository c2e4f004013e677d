package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
	"golang.org/x/term"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/cmd/quorate/internal/manual"
	"github.com/quorate/quorate/docs"
	"github.com/quorate/quorate/node"
)

// commandGroups is the layout of the top-level help. Every visible command is in one group.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Get started", []string{"dev", "connect", "login", "console", "disconnect", "help", "completion", "version"}},
	{"Work", []string{"batch", "submit", "task", "action", "agent", "crew", "schedule", "limit", "step", "keyed", "declaration"}},
	{"Coordination", []string{"reservation", "handoff", "message", "pitfall"}},
	{"Quality and audit", []string{"gate", "eval", "compliance", "ledger", "blueprint"}},
	{"Access and integrations", []string{"fleet", "token", "credential", "budget", "webhook", "local", "hook"}},
	{"Operations", []string{"start", "status", "doctor", "pause", "apply", "node", "cluster", "backup", "restore", "resume", "export", "keygen", "site", "link"}},
	{"Test Quorate on a temporary cluster", []string{"bench", "chaos"}},
}

// firstCommands are the commands of the README's first task.
var firstCommands = []string{
	"quorate dev",
	`quorate agent run --id slugger --can make:slug -- \
    sh -c 'echo "$QUORATE_TASK_INPUT" | tr "A-Z " a-z-'`,
	`quorate submit make:slug --input '"Ten Tips for Raft"' --wait`,
}

// printHelp implements kong.HelpPrinter. It prints the overview or a command's help, followed by
// examples.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	var b strings.Builder
	command := ctx.Selected()
	if command == nil {
		command = ctx.Model.Node
		writeOverview(&b, command)
	} else if err := printBriefHelp(options, ctx, &b); err != nil {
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
	say(b, "Usage: quorate <command> [flags]\n\n%s Most commands need `quorate dev` first.\n", app.Help)
	for _, group := range commandGroups {
		say(b, "\n%s\n", group.title)
		for _, name := range group.commands {
			i := slices.IndexFunc(app.Children, func(c *kong.Node) bool { return c.Name == name })
			say(b, "  %-12s %s\n", name, strings.TrimSuffix(app.Children[i].Help, "."))
		}
	}
	say(b, "\nGlobal flags: --config=FILE, --version, --help (for a command's flags)\n")
	say(b, "\nFor your first task, run each example in its own terminal.\n")
}

type versionCmd struct {
	JSON bool `name:"json" help:"Print JSON."`
}

func (c versionCmd) Run(con console) error {
	if c.JSON {
		return printJSON(con.out, map[string]string{"version": node.Version()})
	}
	return say(con.out, "quorate %s\n", node.Version())
}

// versionFlag prints the version. It is accepted with any command.
type versionFlag bool

// BeforeReset is a kong hook that prints the version. Kong calls it before it checks required flags.
func (versionFlag) BeforeReset(app *kong.Kong) error {
	say(app.Stdout, "quorate %s\n", node.Version())
	app.Exit(exitDone)
	return nil
}

type helpCmd struct {
	Topic []string `arg:"" optional:"" help:"Command (task why), page (concepts), section (retries/retry-a-step), error code (no_leader) or a question, which lists the five best sections. Omit it to list the pages."`
	All   bool     `env:"-" help:"Show a command's whole description, and every flag with its environment variable."`
}

// helpOn rewrites "help COMMAND" to "COMMAND --help".
func helpOn(parser *kong.Kong, args []string) []string {
	if args[0] != "help" || len(args) == 1 {
		return args
	}
	at := parser.Model.Node
	for _, name := range args[1:] {
		i := slices.IndexFunc(at.Children, func(c *kong.Node) bool { return c.Name == name || slices.Contains(c.Aliases, name) })
		if i < 0 {
			return args
		}
		at = at.Children[i]
	}
	return append(slices.Clone(args[1:]), "--help")
}

// Run shows the list of pages, a page, a section or an error code, and otherwise searches the manual.
func (c *helpCmd) Run(con console, app *kong.Kong) error {
	if c.All {
		return printFullHelp(app, c.Topic)
	}
	searcher := newSearcher(con.out)
	if len(c.Topic) == 0 {
		say(con.out, "Use `quorate help WORD...` to search, or to read a page below.\nIt also takes a command, a section's heading or an error code.\n")
		_, err := io.WriteString(con.out, searcher.Contents())
		return err
	}
	query := strings.Join(c.Topic, " ")
	text, found := manual.Topic(docs.Pages, strings.ToLower(strings.Join(strings.Fields(query), "-")), searcher.Width)
	if !found {
		text, found = searcher.Search(query)
	}
	if !found {
		return usageError{fmt.Errorf("no help on %q; try fewer or other words, or run `quorate help` to list the pages", query)}
	}
	_, err := io.WriteString(con.out, text)
	return err
}

// newSearcher returns a searcher of the embedded manual whose output fits w.
func newSearcher(w io.Writer) manual.Searcher {
	s := manual.Searcher{Pages: docs.Pages, Width: columns(w)}
	for f := range reflect.TypeFor[cli]().Fields() { // kong's model may contain only the selected command
		if _, isCommand := f.Tag.Lookup("cmd"); isCommand {
			s.Commands = append(s.Commands, strings.ToLower(f.Name))
		}
	}
	return s
}

// columns returns the width at which to wrap text for w.
func columns(w io.Writer) int {
	if f, ok := w.(*os.File); ok {
		if n, _, err := term.GetSize(int(f.Fd())); err == nil && n > 20 {
			return min(n, 100)
		}
	}
	return 80
}

type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"Shell: bash, zsh or fish."`
}

func (completionCmd) Help() string {
	return `To enable completion permanently, add the matching example line to ~/.bashrc, to ~/.zshrc (after compinit), or to ~/.config/fish/config.fish. The Debian package installs all three scripts.`
}

func (c *completionCmd) Run(con console) error {
	_, err := io.WriteString(con.out, manual.Script(c.Shell))
	return err
}

type completeCmd struct {
	Words []string `arg:"" optional:"" passthrough:"" help:"Words after quorate, ending with the one being typed."`
}

// Run exists only because kong requires it. Completion is handled earlier, by func run, before flags are parsed.
func (*completeCmd) Run() error { return nil }

type manualCmd struct {
	Out string `arg:"" type:"path" help:"Directory for the pages."`
}

// Run writes a man page for the program and one for each top-level command.
func (c *manualCmd) Run(app *kong.Kong) error {
	err := os.MkdirAll(c.Out, 0o755)
	for name, page := range manual.Pages(app.Model.Node, node.Version(), "0 on success, 1 on a rejection or failure, 2 on a usage error. Some commands document additional codes.", examplesOf) {
		err = errors.Join(err, os.WriteFile(filepath.Join(c.Out, name), []byte(page), 0o644))
	}
	return err
}
