package main

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/node/api/backlog"
)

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
			v.items, v.at = board.Items(tasks), time.Now()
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
			err = say(con.out, "%s\n", v.at.Format(time.TimeOnly)+" "+board.Line(it))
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
