package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/cmd/quorate/internal/waiting"
	"github.com/quorate/quorate/node/client"
)

var (
	// selfReporting commands have their own log, or leave standard error to another program.
	selfReporting = []string{"agent run", "crew run", "link run", "local", "hook", "step"}
	// longPolling commands expect slow responses, and print their own progress.
	longPolling = []string{"action run", "eval", "task logs", "task watch"}
)

// runCommand runs the parsed command, and prints the reasons of its waits to standard error.
func runCommand(ctx context.Context, k *kong.Context, con console) error {
	parsedErrors := flagIsSet(k, "json") && !isTerminal(con.err) // a program expects only problem JSON
	ownDisplay := flagIsSet(k, "watch") || isWithin(k.Selected(), selfReporting)
	if hasFlag(k.Flags(), "patience") && !parsedErrors && !ownDisplay {
		if _, isFile := con.err.(*os.File); !isFile {
			con.err = &lockedWriter{w: con.err}
		}
		var stop func()
		ctx, stop = waiting.Report(ctx, isWithin(k.Selected(), longPolling), func(reason string) { say(con.err, "%s\n", reason) })
		defer stop()
	}
	if err := resolveTaskNames(ctx, k.Selected()); err != nil {
		return err
	}
	k.BindTo(ctx, (*context.Context)(nil))
	return k.Run(con)
}

// isWithin reports whether a command or one of its parents is in paths.
func isWithin(command *kong.Node, paths []string) bool {
	return command != nil && (slices.Contains(paths, command.Path()) || isWithin(command.Parent, paths))
}

// A lockedWriter serializes writes, as an os.File does.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}

// explainWait begins a wait whose subject is known in advance.
func explainWait(ctx context.Context, format string, args ...any) (done func()) {
	return waiting.For(ctx, func(context.Context) string { return fmt.Sprintf(format, args...) })
}

// explainTaskWait begins a wait for a task. Its reason is the first line of `quorate task why`.
func explainTaskWait(ctx context.Context, cl *client.Client, id string) (done func()) {
	return waiting.For(ctx, func(ctx context.Context) string {
		why, err := cl.Why(ctx, id)
		if err != nil {
			return "task " + id
		}
		return fmt.Sprintf("task %s (%s: %s)", id, why.State, why.Summary)
	})
}
