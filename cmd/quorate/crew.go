package main

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

type crewCmd struct {
	Status crewStatusCmd `cmd:"" default:"withargs" help:"Show the merged tasks, those that need you, and the costs. The word status is optional."`
	Start  crewRunCmd    `cmd:"" name:"run" help:"Have coding agents work on the backlog, and merge their tested changes."`
	Open   crewOpenCmd   `cmd:"" help:"Continue a task's conversation yourself, in its worktree."`
	Add    crewAddCmd    `cmd:"" help:"Add a task, or the tasks of a Markdown file, to the repository's backlog."`
	Reply  crewReplyCmd  `cmd:"" help:"Answer a task's question, which resumes its conversation."`
	Show   crewShowCmd   `cmd:"" help:"Show a task's files, summary, flags, cost and failing test output."`
	Accept crewAcceptCmd `cmd:"" help:"Send a held or failed task's change to the merge queue, without another turn."`
	Close  crewCloseCmd  `cmd:"" help:"Finish a task without a merge, so that the tasks after it can start."`
	Unlock crewUnlockCmd `cmd:"" help:"Unlock the target branch after a crew was killed."`
}

// crewFlags are the flags of every crew command.
type crewFlags struct {
	callerFlags `embed:""`
	Backlog     string `placeholder:"NAME" help:"Name of the backlog. Default: derived from the current git repository."`
	Fleet       string `help:"Fleet (tenant) of the backlog's tasks. Default: the token's fleet."`
}

// name returns the name of the backlog.
func (f *crewFlags) name(ctx context.Context) (string, error) {
	if f.Backlog != "" {
		return f.Backlog, asUsage(board.CheckName(f.Backlog))
	}
	if cl, err := f.clientWithRetry(pollRetryTime); err == nil {
		defer cl.Close()
		board.Adopt(ctx, cl, f.Fleet, ".")
	}
	name, err := board.Name(ctx, ".")
	return name, asUsage(err)
}

type crewStatusCmd struct {
	crewFlags `embed:""`
	Watch     bool `short:"w" env:"-" help:"Follow the tasks until interrupted: a live view on a terminal, otherwise one line for each change."`
	JSON      bool `name:"json" help:"Print JSON."`
	All       bool `env:"-" help:"Include tasks that finished more than a week before the latest one."`

	record *board.Record
}

// Help returns the details that --help prints.
func (*crewStatusCmd) Help() string {
	return `--json prints backlog, cost and tasks. A task has task_id, title, status,
detail, until, agent, branch, commit, cost, summary, change, test_failure,
decided_by and blocked_by. A cost has usd and unpriced_turns. With --watch,
each change is one task in JSON.

The report shortens a question or reason to 12 lines of 500 characters; --json
has all of it. The console's page covers 5,000 tasks, with 200 rows in each
section.

"quorate task logs", cancel and retry work as for any task. A retry continues
from the saved work. A cancellation cannot stop a merge that has passed its
tests and is moving the target.`
}

func (c *crewStatusCmd) items(ctx context.Context, tasks []api.Task) []backlog.Item {
	if !c.All {
		tasks = backlog.Recent(tasks)
	}
	return c.record.Items(ctx, tasks)
}

// crewReport is the JSON form of the report.
type crewReport struct {
	Backlog string         `json:"backlog"`
	Tasks   []backlog.Item `json:"tasks"`
	Cost    backlog.Cost   `json:"cost"`
}

func (c *crewStatusCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	name, err := c.name(ctx)
	if err != nil {
		return err
	}
	tasks, err := board.Tasks(ctx, cl, c.Fleet, name)
	c.record = board.OpenRecord(ctx, ".")
	items := c.items(ctx, tasks)
	if err == nil && c.Watch {
		return c.watch(ctx, con, &crewView{name: name, items: items, at: time.Now()})
	}
	if err != nil || c.JSON {
		return asJSON(con, crewReport{name, items, backlog.Total(items)}, err)
	}
	say(con.out, "Backlog %s\n\n", name)
	board.Report(con.out, items)
	c.record.PrintNextStep(ctx, con.out, items)
	return nil
}

// crewPollInterval is the time between two reads of a watched backlog.
const crewPollInterval = time.Second

// crewView is the latest state of a watched backlog.
type crewView struct {
	name  string
	items []backlog.Item
	at    time.Time // of items
	err   error     // set if the latest poll failed
}

// watch follows a backlog until ctx is done. On a terminal it redraws the view in place; on any other
// output it prints a line for each task that changes. It outlasts an unavailable cluster.
func (c *crewStatusCmd) watch(ctx context.Context, con console, v *crewView) error {
	cl, err := c.clientWithRetry(pollRetryTime)
	if err != nil {
		return err
	}
	defer cl.Close()
	var live *screen
	if !c.JSON && isTerminal(con.out) && os.Getenv("TERM") != "dumb" {
		live = &screen{out: con.out.(*os.File)}
		defer live.close(v)
	} else if !c.JSON {
		say(con.err, "Watching the backlog %s, which has %s.\n", v.name, plural(len(v.items), "task", "tasks"))
	}
	for shown := (crewView{}); ; {
		if live != nil {
			err = live.draw(v)
		} else {
			err = v.printChanges(con, &shown, c.JSON)
		}
		if shown = *v; err != nil || !ctxtime.Sleep(ctx, crewPollInterval) {
			return err
		}
		tasks, err := board.Tasks(ctx, cl, c.Fleet, v.name)
		switch {
		case ctx.Err() != nil:
			return nil
		case isPermanent(err):
			return err
		case err == nil:
			v.items, v.at = c.items(ctx, tasks), time.Now()
		}
		v.err = err
	}
}

// printChanges prints the differences between shown and v.
func (v *crewView) printChanges(con console, shown *crewView, asJSON bool) error {
	if v.err != nil && shown.err == nil {
		say(con.err, "cannot read the backlog; retrying: %v\n", v.err)
	}
	for _, it := range board.Changed(shown.items, v.items) {
		var err error
		if asJSON {
			err = printJSONLine(con.out, it)
		} else {
			err = say(con.out, "%s  %s\n", v.at.Format(time.TimeOnly), board.Line(it))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lines implements view.
func (v *crewView) lines(to io.Writer, columns, rows int, _ time.Time) []string {
	out := []string{spread("Backlog "+v.name, v.at.Format(time.TimeOnly), columns)}
	if v.err != nil {
		out = append(out, paint(to, red, "Not updated since "+v.at.Format(time.TimeOnly)+": "+short(v.err.Error(), columns)))
	}
	out = append(out, board.Screen(v.items, rows-len(out))...)
	for i := range out {
		out[i] = clip(out[i], columns)
	}
	return out
}
