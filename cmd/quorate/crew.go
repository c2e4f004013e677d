package main

import (
	"context"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

type crewCmd struct {
	Status crewStatusCmd `cmd:"" default:"withargs" help:"Show the merged tasks, those that need you, and the costs. The word status is optional."`
	Start  crewRunCmd    `cmd:"" name:"run" help:"Have coding agents work on the backlog, and merge their tested changes."`
	Open   crewOpenCmd   `cmd:"" help:"Continue a task's conversation yourself, in its worktree."`
	Add    crewAddCmd    `cmd:"" help:"Add a task, or the tasks of a Markdown file, to the repository's backlog."`
	Reply  crewReplyCmd  `cmd:"" help:"Answer a task's question, which resumes its conversation."`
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
	name, err := board.Name(ctx, ".")
	return name, asUsage(err)
}

type crewStatusCmd struct {
	crewFlags `embed:""`
	Watch     bool `short:"w" env:"-" help:"Follow the tasks until interrupted: a live view on a terminal, otherwise one line for each change."`
	JSON      bool `name:"json" help:"Print JSON."`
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
	items := board.Items(tasks)
	if err == nil && c.Watch {
		return c.watch(ctx, con, &crewView{name: name, items: items, at: time.Now()})
	}
	if err != nil || c.JSON {
		return asJSON(con, crewReport{name, items, backlog.Total(items)}, err)
	}
	say(con.out, "Backlog %s\n\n", name)
	board.Report(con.out, items)
	return nil
}
