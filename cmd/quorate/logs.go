package main

import (
	"context"
	"encoding/json"
	"regexp"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
)

type taskLogsCmd struct {
	oneTask `embed:""`
	Follow  bool `short:"f" help:"Stream new output until the task finishes."`
}

// logsFlag controls whether a command's output is published as the task's log.
type logsFlag struct {
	Logs bool `negatable:"" default:"true" help:"Publish the tail of the command's standard output and error, for quorate task logs."`
}

// followWait is the long-poll timeout for --follow.
const followWait = 30 * time.Second

// Run prints a task's log. Attempt headers go to standard error.
func (c *taskLogsCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	p := logPrinter{con: con}
	done := explainTaskWait(ctx, cl, c.ID)
	defer done()
	for after, wait := "", time.Duration(0); ; wait = followWait {
		l, err := cl.Log(ctx, c.ID, after, wait)
		if err != nil {
			return err
		}
		if len(l.Attempts) > 0 {
			done()
		}
		if after = l.Next; c.JSON && c.Follow {
			err = json.NewEncoder(con.out).Encode(l)
		} else if c.JSON {
			err = printJSON(con.out, l)
		} else {
			err = p.print(l.Attempts)
		}
		if err != nil {
			return err
		}
		if !c.Follow || l.Ended {
			return p.flush()
		}
	}
}

// logPrinter reassembles log chunks into lines.
type logPrinter struct {
	con     console
	epoch   uint64
	end     int64
	partial string // incomplete last line
}

func (p *logPrinter) print(list []api.AttemptLog) error {
	for _, a := range list {
		if a.Epoch != p.epoch {
			if err := p.flush(); err != nil {
				return err
			}
			say(p.con.err, "%s, epoch %d:\n", a.AgentID, a.Epoch)
			p.epoch, p.end = a.Epoch, 0
		}
		if a.Offset > p.end {
			say(p.con.err, "(%d bytes dropped)\n", a.Offset-p.end)
		}
		p.end = a.Offset + int64(len(a.Text))
		lines := strings.SplitAfter(p.partial+a.Text, "\n")
		p.partial = lines[len(lines)-1]
		for _, line := range lines[:len(lines)-1] {
			if err := say(p.con.out, "%s\n", shownLine(line)); err != nil {
				return err
			}
		}
	}
	return nil
}

// flush prints the incomplete last line, if any.
func (p *logPrinter) flush() error {
	if p.partial == "" {
		return nil
	}
	err := say(p.con.out, "%s\n", shownLine(p.partial))
	p.partial = ""
	return err
}

// sequences matches ANSI cursor and color escape sequences.
var sequences = regexp.MustCompile("\x1b\\[[0-9;?]*[ -/]*[@-~]")

// shownLine returns a line as a terminal would finally display it. Progress bars overwrite a line
// with carriage returns.
func shownLine(s string) string {
	s = strings.TrimRight(s, "\r\n")
	s = s[strings.LastIndexByte(s, '\r')+1:]
	return text.Shown(strings.ReplaceAll(sequences.ReplaceAllString(s, ""), "\t", "    "))
}
