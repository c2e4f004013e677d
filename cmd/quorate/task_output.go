package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

type taskOutputCmd struct {
	taskSelection `embed:""`
}

func (*taskOutputCmd) Help() string {
	return `A result that is a string is printed as text, and any other as one line of JSON. A command's output above 1 MiB is read from the task's files.

Tasks are printed in the given order, or oldest first. With several tasks, each ID goes to standard error. The exit code is 1 if a task has not finished or its output is incomplete. For a running task, use "task logs --follow".`
}

// Run prints the output of each selected task. A task without its whole output does not stop the others.
func (c *taskOutputCmd) Run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	ids, err := c.taskIDs(ctx, k, con, cl)
	if err != nil {
		return err
	}
	incomplete := 0
	for _, id := range ids {
		t, err := cl.Task(ctx, id, 0)
		if err != nil {
			return err
		}
		missing := missingOutput(&t)
		earlier, err := earlierOutput(ctx, cl, &t)
		if err != nil {
			return err
		}
		if earlier != "" {
			missing = " only the output of an earlier attempt was stored"
		}
		if missing != "" {
			incomplete++
		}
		if c.JSON {
			err = json.NewEncoder(con.out).Encode(t)
		} else {
			if len(ids) > 1 || t.State != "completed" || missing != "" {
				say(con.err, "%s, %s:%s\n", id, t.State, missing)
			}
			err = printOutput(ctx, con.out, cl, &t, earlier)
		}
		if err != nil {
			return err
		}
	}
	if incomplete > 0 {
		return api.Errorf(409, 5, "not_completed", api.RetryNo, "the output of %d of %d tasks is incomplete", incomplete, len(ids)).
			WithHint("`quorate task wait` waits for tasks, and `quorate task logs ID` shows the latest output")
	}
	return nil
}

// missingOutput returns a space and the reason why a task lacks its whole output, or "".
func missingOutput(t *api.Task) string {
	large := largeOutputOf(t)
	switch {
	case t.CompletedAt == nil:
		return " it has not finished"
	case t.Evicted:
		return " " + formatPruned(t)
	case large.StoredBytes < large.Bytes:
		return fmt.Sprintf(" only the first %d of %d bytes were stored", large.StoredBytes, large.Bytes)
	case t.State != "completed" && t.Attempts > 0 && len(t.Result) == 0:
		return " it has no result"
	}
	return ""
}

// largeOutputOf returns the zero value for an ordinary result.
func largeOutputOf(t *api.Task) (large execagent.LargeOutput) {
	if json.Unmarshal(t.Result, &large) != nil || !large.TooLarge {
		return execagent.LargeOutput{}
	}
	return large
}

// earlierOutput returns the file of the last failure that stored its output, if a task has failed without a result.
func earlierOutput(ctx context.Context, cl *client.Client, t *api.Task) (file string, _ error) {
	failed := t.CompletedAt != nil && t.State != "completed"
	hasSteps := t.StepCount > 0 && !t.Evicted && !t.Erased
	if !failed || !hasSteps || len(t.Result) > 0 {
		return "", nil
	}
	steps, err := cl.AllSteps(ctx, t.TaskID)
	for _, s := range steps {
		if s.Kind == api.StepFile && strings.HasPrefix(s.Name, execagent.FailedOutputPrefix) {
			file = s.Name
		}
	}
	return file, err
}

// printOutput prints a finished task's output, or the file earlier if that is set.
func printOutput(ctx context.Context, w io.Writer, cl *client.Client, t *api.Task, earlier string) error {
	if earlier != "" {
		return printFiles(ctx, w, cl, t.TaskID, earlier)
	}
	if t.CompletedAt == nil || len(t.Result) == 0 {
		return nil
	}
	large := largeOutputOf(t)
	if len(large.Files) == 0 {
		line := unindent(t.Result)
		_ = json.Unmarshal(t.Result, &line) // only a string replaces it
		if isTerminal(w) {
			return say(w, "%s\n", display.Lines(line))
		}
		_, err := io.WriteString(w, line+"\n")
		return err
	}
	return printFiles(ctx, w, cl, t.TaskID, large.Files...)
}

func printFiles(ctx context.Context, w io.Writer, cl *client.Client, id string, names ...string) error {
	for _, name := range names {
		_, content, err := cl.OpenFile(ctx, id, name)
		if err != nil {
			return err
		}
		_, err = io.Copy(w, content)
		_ = content.Close() // it was only read
		if err != nil {
			return err
		}
	}
	return nil
}
