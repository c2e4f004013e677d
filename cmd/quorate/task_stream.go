package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

type taskStreamCmd struct {
	oneTask `embed:""`
	Step    string `env:"-" placeholder:"NAME" help:"Print only this step's text."`
	After   string `env:"-" placeholder:"EVENT" help:"Resume after the event with this ID, as printed by --json."`
}

func (*taskStreamCmd) Help() string {
	return `Text goes to standard output; step names, resets and questions go to standard error. The exit code is 1 unless the task completes. Printed text cannot be taken back, so a program should use --json, or Go's Client.Stream.

The stream works behind nginx with default settings. A slow reader delays nobody else: it gets larger events, and is disconnected if it accepts no data for 30 seconds.

A step may stream 1 MiB (step_too_large); its saved value has the same limit, including JSON escapes. An attempt may have 64 unfinished steps that have sent text (too_many_open_streams); readers get further steps when their values are saved. A node with too many readers returns too_many_streams.`
}

// Run prints text to standard output, and all else to standard error. It fails unless the task completes.
func (c *taskStreamCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	p := streamPrinter{con: con, terminal: isTerminal(con.out)}
	var end *api.StreamEnd
	done := explainTaskWait(ctx, cl, c.ID)
	defer done()
	err := cl.Stream(ctx, c.ID, c.After, func(e api.StreamEvent) error {
		if e.Type == api.StreamEventText || e.Type == api.StreamEventQuestion {
			done()
		}
		if end = e.End; c.Step != "" && e.Name != c.Step && end == nil {
			return nil
		} else if c.JSON {
			return json.NewEncoder(con.out).Encode(e)
		}
		return p.print(e)
	})
	if err != nil || end == nil || end.State == "completed" {
		return err
	}
	return fmt.Errorf("task %s is %s", c.ID, strings.TrimSuffix(end.State+": "+text.Shown(end.Error), ": "))
}

// streamPrinter prints the events of a stream for people.
type streamPrinter struct {
	con      console
	terminal bool
	step     string // whose text was printed last
	midLine  bool
}

func (p *streamPrinter) print(e api.StreamEvent) error {
	switch e.Type {
	case api.StreamEventText:
		if e.Name != p.step {
			if err := p.note("%s:\n", text.Shown(e.Name)); err != nil {
				return err
			}
		}
		p.step, p.midLine = e.Name, !strings.HasSuffix(e.Text, "\n")
		if p.terminal { // a model's output must not control the terminal
			e.Text = strings.Map(printable, e.Text)
		}
		_, err := io.WriteString(p.con.out, e.Text)
		return err
	case api.StreamEventReset:
		p.step = ""
		return p.note("(discard the text of %s)\n", text.Shown(e.Name))
	case api.StreamEventQuestion:
		return p.note("question %s: %s\n", text.Shown(e.Name), text.Shown(e.Step.Question.Text))
	case api.StreamEventStep:
		// Every batch of signals ends with a timeout. An uncaught one is reported as the task's error.
		signalTimeout := e.Step.Kind == api.StepSignal && e.Step.ErrorCode == "timed_out"
		if e.Step.State == api.StepFailed && !signalTimeout {
			return p.note("step %s failed: %s\n", text.Shown(e.Name), text.Shown(e.Step.Error))
		}
	case api.StreamEventEnd:
		return p.note("")
	}
	return nil
}

// note ends the current line of text, and prints to standard error.
func (p *streamPrinter) note(format string, args ...any) error {
	if p.midLine {
		if p.midLine = false; say(p.con.out, "\n") != nil {
			return io.ErrClosedPipe
		}
	}
	say(p.con.err, format, args...)
	return nil
}

// printable drops control characters other than line feeds and tabs.
func printable(c rune) rune {
	if unicode.IsControl(c) && c != '\n' && c != '\t' {
		return -1
	}
	return c
}

type taskTicketCmd struct {
	oneTask `embed:""`
	Scope   *string       `env:"-" placeholder:"progress" help:"Limit the ticket to streamed text, published values and the final state."`
	TTL     time.Duration `name:"ttl" env:"-" default:"15m" help:"Lifetime of the ticket, at most 24h."`
	Origin  string        `env:"-" placeholder:"URL" help:"Web origin whose pages may use the ticket, such as https://app.example.com."`
}

func (*taskTicketCmd) Help() string {
	return `Give a browser only tickets with --scope progress. A ticket without a scope also reads the values and errors of all steps, questions, answers, files and the result. For a file, replace /stream in its URL with /files/NAME.

Anyone who may read the task may create a ticket, also with POST /v1/tasks/ID/tickets, which takes scope, ttl_seconds (at least 1) and origin, and returns url, ticket, scope and expires_at.

A ticket is valid at every node. The URL names the request's host, so a proxy must pass on Host or X-Forwarded-Host. Let a proxy or DNS name cover all nodes, because an EventSource reconnects to the same URL.

The ticket, and every response that uses it, also ends when its creator's token expires or is revoked.

Only pages of --origin can read the responses; any other Origin header gets 403. A cluster without authentication needs a ticket for CORS too.`
}

// Run prints the URL of the task's stream.
func (c *taskTicketCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	if c.TTL <= 0 {
		return usageError{fmt.Errorf("--ttl %v is not positive", c.TTL)}
	}
	request := api.TicketRequest{TTLSeconds: c.TTL.Seconds(), Origin: c.Origin}
	readable := "stream and files"
	if c.Scope != nil {
		if *c.Scope != api.TicketScopeProgress {
			return usageError{fmt.Errorf("--scope %q is not a ticket scope; use --scope progress", *c.Scope)}
		}
		request.Scope = *c.Scope
		readable = "streamed text, published values and final state"
	}
	t, err := cl.Ticket(ctx, c.ID, request)
	if err != nil || c.JSON {
		return asJSON(con, t, err)
	}
	say(con.err, "Until %s, anyone with this URL can read the task's %s:\n", t.ExpiresAt.Local().Format(time.DateTime), readable)
	return say(con.out, "%s\n", t.URL)
}
