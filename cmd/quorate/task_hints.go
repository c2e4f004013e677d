package main

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// explainNoMatch prints the rule of each filter that is easily mistaken for a wider one.
func explainNoMatch(con console, f *api.TaskFilter) {
	if f.Key != "" || f.Search != "" {
		say(con.err, "hint: a key or other name must be whole, without wildcards; only errors and descriptions match in part\n")
	}
	if f.Cause != "" {
		say(con.err, "hint: --cause needs a whole cause, as --by-cause prints it; --error matches a part\n")
	}
	if f.Error != "" || f.Text != "" {
		say(con.err, "hint: only a task's own error is searched, not its traceback or chained exceptions; `quorate task list --dead-letters --by-cause` lists the errors\n")
	}
}

// explainEmptyPlan says why a bulk operation has no task.
func explainEmptyPlan(ctx context.Context, con console, cl *client.Client, verb string, f api.TaskFilter) {
	f.Limit = 1
	page, err := cl.Tasks(ctx, f)
	if err != nil || page.Progress != nil { // a hint is not worth an error or a second scan
		return
	}
	if len(page.Tasks) == 0 {
		explainNoMatch(con, &f)
		return
	}
	t := &page.Tasks[0]
	name := cmp.Or(t.IdempotencyKey, t.TaskID)
	if verb == api.BulkRetry && t.Retrying() {
		say(con.err, "hint: tasks with attempts left retry by themselves, such as %s: %s\n", name, t.NextAttempt())
	} else {
		say(con.err, "hint: the filters match only other tasks, such as %s, which is %s\n", name, t.State)
	}
}
