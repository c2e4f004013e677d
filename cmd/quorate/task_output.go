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
	return `A result that is a string is printed as text, and any other as one line of JSON. A command's result lacks the surrounding white space. Its output above 1 MiB, and a successful command's output that is not UTF-8, are read unchanged from the task's files.

Tasks are printed in the given order, or oldest first. With several tasks, each ID goes to standard error. The exit code is 1 if a task has not finished or its output is incomplete; "task wait" tests for success. For a running task, use "task logs --follow".`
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
		file, err := unlistedOutput(ctx, cl, &t)
		if err != nil {
			return err
		}
		if file != "" && t.State != "completed" {
			missing = " only the output of an earlier attempt was stored"
		}
		if missing != "" {
			incomplete++
		}
		if c.JSON {
			err = json.NewEncoder(con.out).Encode(t)
		} else {
			if len(ids) > 1 || t.State != "completed" || missing != "" {
				say(con.err, "%s, %s:%s\n", labelTask(&t), t.State, missing)
			}
			err = printOutput(ctx, con.out, cl, &t, file)
		}
		if err != nil {
			return err
		}
	}
	if incomplete > 0 {
		return api.Errorf(409, 5, "not_completed", api.RetryNo, "the output of %d of %d tasks is incomplete", incomplete, len(ids)).
			WithHint("`quorate task logs ID` shows the latest output; if a task has not finished, run `quorate task wait` first")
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

// unlistedOutput returns the output file that a task's result does not list, or "". It holds a completed task's output
// that is not UTF-8, or an earlier failure's output if the last failure has no result.
func unlistedOutput(ctx context.Context, cl *client.Client, t *api.Task) (file string, _ error) {
	prefix := execagent.FailedOutputPrefix
	switch {
	case t.CompletedAt == nil, t.StepCount == 0, t.Evicted, t.Erased, largeOutputOf(t).TooLarge:
		return "", nil
	case t.State == "completed":
		prefix = fmt.Sprintf("%s%d-", execagent.OutputPrefix, t.Epoch)
	case len(t.Result) > 0:
		return "", nil
	}
	steps, err := cl.AllSteps(ctx, t.TaskID)
	for _, s := range steps {
		if s.Kind == api.StepFile && strings.HasPrefix(s.Name, prefix) {
			file = s.Name
		}
	}
	return file, err
}

// printOutput prints a finished task's output, from the named file if there is one.
func printOutput(ctx context.Context, w io.Writer, cl *client.Client, t *api.Task, file string) error {
	if file != "" {
		return printFiles(ctx, w, cl, t.TaskID, file)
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
