package main

import (
	"context"
	"errors"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type cancelCmd struct {
	apiFlags `embed:""`
	ID       string  `arg:"" optional:"" help:"Task ID."`
	Tree     bool    `help:"Also cancel all descendants of the task (by parent_task_id)."`
	Session  *string `help:"Cancel the unfinished tasks of this session. To undo completed effects, use task rollback."`
	Fleet    string  `help:"Fleet of the session."`
	Reason   string  `help:"Reason to record in the audit log."`
	JSON     bool    `name:"json" help:"Print JSON."`
}

// Run cancels a task, a task tree or a session.
func (c *cancelCmd) Run(ctx context.Context, con console) error {
	switch {
	case c.Session != nil && *c.Session == "":
		return usageError{errors.New("--session is empty; check for an unset shell variable")}
	case (c.ID == "") == (c.Session == nil):
		return usageError{errors.New("specify either a task ID or --session")}
	case c.Tree && c.Session != nil:
		return usageError{errors.New("--tree cannot be combined with --session")}
	}
	if c.Session == nil && !c.Tree {
		o := oneTask{apiFlags: c.apiFlags, ID: c.ID, JSON: c.JSON}
		return o.show(con, func(cl *client.Client) (api.Task, error) { return cl.Cancel(ctx, c.ID, c.Reason) })
	}
	c.actor = callerName("")
	v, err := withClient(c.apiFlags, func(cl *client.Client) (api.Cancelled, error) {
		if c.Tree {
			return cl.CancelTree(ctx, c.ID, c.Reason)
		}
		return cl.CancelSession(ctx, *c.Session, api.SessionCancel{FleetID: c.Fleet, Reason: c.Reason})
	})
	if err != nil || c.JSON {
		return asJSON(con, v, err)
	}
	say(con.out, "%d cancelled\n", v.Cancelled)
	if len(v.InDoubt) > 0 {
		say(con.err, "outcome unknown or rollback in progress: %s\n", strings.Join(v.InDoubt, " "))
	}
	return nil
}
