package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/execagent"
)

type taskOutputCmd struct {
	taskSelection `embed:""`
	Exact         bool `env:"-" help:"Add no newline between or after the outputs of commands."`
}

func (*taskOutputCmd) Help() string {
	return `For a command of "agent run", it prints the exact bytes of standard output, with tokens masked. With a filter or several IDs, text of up to 1 MiB gets a final newline if it lacks one, unless you pass --exact. At a terminal, control characters are escaped in output up to 1 MiB.

Otherwise it prints the result and a newline: a string as text, and any other value as compact JSON. That applies to SDK handlers, --last-line, and tasks that ran across a site link. "quorate help outcomes/exact-output" has the details.

Tasks are printed in the given order, or oldest first. With several tasks, each ID goes to standard error. The exit code is 1 if a task has not finished or its output is incomplete; "task wait" tests for success. For a running task, use "task logs --follow".`
}

// Run prints the output of each selected task. A task without its whole output does not stop the others.
func (c *taskOutputCmd) Run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	ids, err := c.taskIDs(ctx, k, con, cl)
	if err != nil {
		return err
	}
	deleted, err := c.findGap(ctx, cl)
	if err != nil {
		return err
	}
	incomplete := 0
	for _, id := range ids {
		t, err := cl.Task(ctx, id, 0)
		if c.skipDeleted(con, &deleted, id, err) {
			continue
		}
		if err != nil {
			return err
		}
		missing := missingOutput(&t)
		file, err := unlistedOutput(ctx, cl, &t)
		if err != nil {
			return err
		}
		output, isRestored := execagent.RestoreOutput(t.Result, t.OutputPatch)
		switch {
		case file.earlier:
			missing = " only the output of an earlier attempt was stored"
		case file.name != "": // the whole output, even if the node has rejected its result
			missing = ""
		case missing == "" && !isRestored:
			missing = " only its result was stored, which differs from the command's output"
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
			if len(c.IDs) != 1 && !c.Exact {
				output = withFinalNewline(output)
			}
			err = printOutput(ctx, con.out, cl, &t, file, output)
		}
		if err != nil {
			return err
		}
	}
	if err := deleted.err(); err != nil {
		return err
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
	case t.State != "completed" && t.Attempts > 0 && len(t.Result) == 0 && t.OutputPatch == "":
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

// withFinalNewline ends the last line of a text, so that the next task's output cannot continue it.
func withFinalNewline(output string) string {
	isText := utf8.ValidString(output) && !strings.Contains(output, "\x00")
	if !isText || output == "" || strings.HasSuffix(output, "\n") {
		return output
	}
	return output + "\n"
}

// outputFile is a file with a command's output that the task's result does not list.
type outputFile struct {
	name    string // empty if there is none
	earlier bool   // it belongs to an earlier attempt
}

// unlistedOutput finds the file with a successful command's output that is not UTF-8. If the task has failed without a
// result, it finds the output of an earlier failure.
func unlistedOutput(ctx context.Context, cl *client.Client, t *api.Task) (file outputFile, _ error) {
	switch {
	case t.CompletedAt == nil, t.StepCount == 0, t.OutputPatch != "", t.Evicted, t.Erased, largeOutputOf(t).TooLarge:
		return file, nil
	}
	lastAttempt := fmt.Sprintf("%d-", t.Epoch)
	lacksResult := t.State != "completed" && len(t.Result) == 0
	steps, err := cl.AllSteps(ctx, t.TaskID)
	for _, s := range steps {
		switch {
		case s.Kind != api.StepFile || s.State != api.StepDone:
		case t.ForkedFrom != "" && s.At.Before(t.CreatedAt): // the output of the original task
		case strings.HasPrefix(s.Name, execagent.OutputPrefix+lastAttempt):
			return outputFile{name: s.Name}, err
		case lacksResult && strings.HasPrefix(s.Name, execagent.FailedOutputPrefix):
			file = outputFile{name: s.Name, earlier: true}
		}
	}
	return file, err
}

// printOutput prints a finished task's output, from files if there are any, and otherwise the given one.
func printOutput(ctx context.Context, w io.Writer, cl *client.Client, t *api.Task, file outputFile, output string) error {
	switch large := largeOutputOf(t); {
	case t.CompletedAt == nil:
		return nil
	case file.earlier:
		return printFiles(ctx, w, cl, t.TaskID, file.name)
	case len(large.Files) > 0:
		return printFiles(ctx, w, cl, t.TaskID, large.Files...)
	case file.name != "":
		var content bytes.Buffer
		if err := printFiles(ctx, &content, cl, t.TaskID, file.name); err != nil {
			return err
		}
		output = content.String()
	}
	if isTerminal(w) && output != "" {
		return say(w, "%s\n", display.Lines(strings.TrimSuffix(output, "\n")))
	}
	_, err := io.WriteString(w, output)
	return err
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
