package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/quorate/quorate/cmd/quorate/internal/crew"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/node/client"
)

type crewAddCmd struct {
	crewFlags `embed:""`
	Text      *string  `arg:"" optional:"" help:"One task. Its first line is the title."`
	File      string   `short:"f" env:"-" placeholder:"FILE" help:"File with tasks: Markdown, text or the JSON of gh issue list. Use - for standard input."`
	Split     string   `env:"-" enum:"auto,open,checkboxes,list,headings,table,lines" default:"auto" help:"What a task is in the file: auto, open (an open checkbox), checkboxes (also a plain item in a checklist), list (a list item), headings (a heading with its body), table (a row) or lines."`
	After     []string `env:"-" placeholder:"TASK" help:"Start only after these tasks are merged."`
	Again     bool     `env:"-" help:"Add tasks even if identical ones were added before."`
	DryRun    bool     `env:"-" help:"Show the tasks without adding them."`
	JSON      bool     `name:"json" help:"Print JSON."`
}

func (*crewAddCmd) Help() string {
	return `Only new tasks are added, so you can edit a file and add it again. "quorate help backlog-file" describes the file.

Open checkboxes and GitHub issues are tasks. At a terminal, any other tasks are
shown as a numbered list, and need a yes or --split. Without a terminal, or with
--json, they are added with a warning. If such a file has two readings and no
open checkbox, both are printed and nothing is added.

An item stays the same task if you move, renumber or wrap it, or rename its
section. If you edit a GitHub issue or a row's owner or priority, check a
nested item, or renumber a dependency, the task keeps its earlier text. Other
rewording makes a new task. Deleting or checking an item leaves its task in
the backlog. Known tasks are listed with their status.

Tasks start in the order of the file, unless the cluster has both several
nodes and several task shards. --after names dependencies outside the file.`
}

func (c *crewAddCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	name, err := c.name(ctx)
	if err != nil {
		return err
	}
	file, err := c.read(ctx, con)
	if errors.Is(err, board.ErrDeclined) {
		return err
	} else if err != nil {
		return usageError{err}
	}
	for _, warning := range file.Warnings {
		say(con.err, "warning: %s\n", warning)
	}
	if err := board.Expand(ctx, cl, c.Fleet, name, c.After); err != nil {
		return err
	}
	a, err := board.Add(ctx, cl, file, board.AddOptions{Fleet: c.Fleet, Backlog: name, Dir: ".", After: c.After, Again: c.Again, DryRun: c.DryRun})
	if err == nil {
		if warning := crew.StaleTarget(ctx, cl, c.Fleet, name, "."); warning != "" {
			say(con.err, "warning: %s\n", warning)
		}
	}
	switch {
	case err != nil && len(a.Tasks) == 0:
		return err
	case c.JSON:
		return errors.Join(err, printJSON(con.out, a))
	}
	if a.Print(con.out, con.err); err != nil && !c.Again {
		say(con.err, "The other tasks were not added. Run the command again to add only those.\n")
	}
	if err == nil && !c.DryRun && isTerminal(con.out) {
		say(con.err, "Unless a crew is running, start one with `quorate crew run`.\n")
	}
	return err
}

// read returns the tasks that the command line gives.
func (c *crewAddCmd) read(ctx context.Context, con console) (board.File, error) {
	switch {
	case (c.Text == nil) == (c.File == ""):
		return board.File{}, errors.New("give either the text of one task or --file FILE")
	case c.Text == nil:
		b, err := readText(con.in, c.File)
		if err != nil {
			return board.File{}, err
		}
		f, err := c.parse(ctx, con, b)
		if e, ok := errors.AsType[*board.AmbiguousError](err); ok {
			e.PrintReadings(con.err, b, addCommand(os.Args[1:]))
		}
		if err != nil && c.File == "-" {
			return f, fmt.Errorf("standard input: %w", err)
		} else if err != nil {
			return f, fmt.Errorf("%s: %w", c.File, err)
		}
		return f, nil
	case c.Split != board.SplitAuto:
		return board.File{}, errors.New("--split applies only to --file")
	}
	text := strings.TrimSpace(*c.Text)
	if st, err := os.Stat(text); text == "-" || err == nil && st.Mode().IsRegular() {
		return board.File{}, fmt.Errorf("%s names a file, not a task; add its tasks with --file %[1]s", text)
	}
	if err := board.CheckText(text); err != nil {
		return board.File{}, fmt.Errorf("the task %w", err)
	}
	return board.File{Entries: []board.Entry{{Text: text}}}, nil
}

// parse splits a file into tasks. A person confirms the guesses, and a script gets a warning about them.
func (c *crewAddCmd) parse(ctx context.Context, con console, content []byte) (board.File, error) {
	interactive := isTerminal(con.in) && isTerminal(con.err) && !c.JSON
	if !interactive || c.DryRun || c.Split != board.SplitAuto {
		f, err := board.Parse(content, c.Split)
		if warning := f.GuessWarning(); warning != "" {
			f.Warnings = append(f.Warnings, warning)
		}
		return f, err
	}
	f, err := board.ParseAndConfirm(content, con.err, func(question string) bool { return confirmed(ctx, con, question) })
	if ctx.Err() != nil {
		return board.File{}, board.ErrDeclined
	}
	return f, err
}

// addCommand returns the shell line that repeats a command without --dry-run and --split. It hides a token.
func addCommand(args []string) string {
	line := "quorate"
	for i := 0; i < len(args); i++ {
		name, _, joined := strings.Cut(args[i], "=")
		if !joined && (name == "--split" || name == "--token") {
			i++
		}
		switch {
		case name == "--dry-run", name == "--split":
		case name == "--token":
			line += " --token TOKEN"
		case args[i] == "" || strings.ContainsAny(args[i], " \t\n'\"`$&|;<>()[]{}*?!#~\\"):
			line += " '" + strings.ReplaceAll(args[i], "'", `'\''`) + "'"
		default:
			line += " " + args[i]
		}
	}
	return line
}

type crewReplyCmd struct {
	crewFlags `embed:""`
	ID        string `arg:"" name:"task" help:"Task ID, or a unique prefix."`
	Text      string `arg:"" help:"The answer, or - for standard input."`
	byFlag    `embed:""`
	JSON      bool `name:"json" help:"Print JSON."`
}

// Help returns the details that --help prints.
func (*crewReplyCmd) Help() string {
	return `The first answer is final, and the task continues when "crew run" is running.
Replying requires the role submitter, approver or admin. A reply can have 128
KiB.

An agent ends its message with "Outcome: done", partial or blocked. Without
that line, its work counts as done unless it asks a question or says that it
gave up. "Do not merge this" always holds it.`
}

func (c *crewReplyCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	text := c.Text
	if text == "-" {
		b, err := readText(con.in, text)
		if err != nil {
			return usageError{err}
		}
		text = strings.TrimSpace(string(b))
	}
	if err := board.CheckText(text); err != nil {
		return usageError{fmt.Errorf("the answer %w", err)}
	}
	t, err := c.find(ctx, cl, c.ID)
	if err != nil {
		return err
	}
	step, err := board.Reply(ctx, cl, t, text, c.byFlag.name())
	if err != nil || c.JSON {
		return asJSON(con, step, err)
	}
	return say(con.out, "answered %s; it continues in `quorate crew run`\n", t.TaskID)
}
