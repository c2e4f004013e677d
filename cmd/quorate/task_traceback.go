package main

import (
	"cmp"
	"context"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// maxTracebackDepth limits the generations of tasks whose steps are read for a traceback.
const maxTracebackDepth = 4

// printTraceback follows a task's error through its failed steps and children, and prints it if it has several lines.
func printTraceback(ctx context.Context, con console, cl *client.Client, t api.Task) {
	if t.LastError == "" || t.State == "completed" {
		return
	}
	trace := t.LastError
	origin := "task " + t.TaskID
	id := t.TaskID
	for depth := 0; depth < maxTracebackDepth && id != "" && t.StepCount > 0; depth++ {
		steps, _ := cl.AllSteps(ctx, id) // a child may be deleted; the outer error is then the best one
		s := api.FailedStep(steps, trace)
		if s == nil {
			break
		}
		trace = s.Error
		origin = "step " + s.Name + " of task " + id
		id = s.TaskID
	}
	if id != "" { // the error arose outside a step
		log, _ := cl.Log(ctx, id, "", 0) // logs are optional
		trace = cmp.Or(api.LoggedTraceback(log.Attempts, api.ErrorCause(trace)), trace)
	}
	lines := strings.Split(strings.TrimSpace(trace), "\n")
	if len(lines) == 1 {
		return
	}
	say(con.out, "%-11s %s\n", "traceback", origin)
	for _, line := range lines {
		say(con.out, "  %s\n", strings.ReplaceAll(line, "\t", "    "))
	}
}
