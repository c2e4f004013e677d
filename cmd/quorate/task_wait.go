package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// taskSelection holds the flags of commands that read the named tasks, or all tasks that a filter selects.
type taskSelection struct {
	callerFlags     `embed:""`
	IDs             []string `arg:"" name:"id" task:"" optional:"" help:"Task IDs, short IDs or keys."`
	taskFilterFlags `embed:""`
	All             bool `filter:"" env:"-" help:"Select every task, without a filter."`
	JSON            bool `name:"json" help:"Print each task as one line of JSON."`
}

// taskIDs returns the named tasks in the given order, or the matching tasks oldest first. An empty selection is an
// error, so that a script does not take a mistyped filter for success.
func (s *taskSelection) taskIDs(ctx context.Context, k *kong.Context, con console, cl *client.Client) ([]string, error) {
	given, err := givenFilters(k)
	switch {
	case err != nil:
		return nil, err
	case slices.Contains(s.IDs, ""):
		return nil, usageError{errEmptyTask}
	case len(s.IDs) > 0 && slices.ContainsFunc(given, func(name string) bool { return name != "fleet" }):
		return nil, usageError{errors.New("specify tasks or filters, not both")}
	case len(s.IDs) > 0:
		return s.IDs, nil
	case len(given) == 0:
		return nil, usageError{errNoSelection}
	case slices.Contains(given, "fleet") && s.Fleet == "":
		return nil, usageError{errEmptyFleetFilter}
	}
	f := s.filter(time.Now())
	ids, err := listTaskIDs(ctx, cl, f, func(t *api.Task) bool { return f.Action == api.CarrierAction || !isLeasedCarrier(t) })
	if err == nil && len(ids) == 0 {
		if !s.JSON {
			explainNoMatch(con, &f)
		}
		return nil, api.Errorf(404, 5, "task_not_found", api.RetryNo, "no task matches the filters").WithHint("check them with `quorate task list`")
	}
	return ids, err
}

// deletedTasks records the parts of a selection that no longer exist.
type deletedTasks struct {
	count   int    // deleted between the listing and their read
	session string // the selected session, if it had lost tasks before
}

// mayMatchDeletedTasks reports whether a filter that matches some task could also have matched older, finished ones.
func mayMatchDeletedTasks(f *api.TaskFilter) bool {
	beginsAtTime := !f.Since.IsZero() || !f.FinishedSince.IsZero()
	if beginsAtTime || f.Key != "" || f.Retrying || f.DeadLetters {
		return false
	}
	unfinished := []string{"submitted", "awaiting_approval", "ready", "assigned", "running", "unknown", "rolling_back"}
	return len(f.States) == 0 || slices.ContainsFunc(f.States, func(name string) bool {
		return !slices.Contains(unfinished, strings.ToLower(name))
	})
}

// findGap checks whether the selected session has lost tasks that the selection may ask for.
func (s *taskSelection) findGap(ctx context.Context, cl *client.Client) (deletedTasks, error) {
	f := s.filter(time.Now())
	if f.SessionID == "" || !mayMatchDeletedTasks(&f) {
		return deletedTasks{}, nil
	}
	marked, err := listTaskIDs(ctx, cl, api.TaskFilter{FleetID: f.FleetID, SessionID: f.SessionID}, func(t *api.Task) bool { return t.SessionGap })
	if len(marked) == 0 {
		return deletedTasks{}, err
	}
	return deletedTasks{session: f.SessionID}, nil
}

// skipDeleted reports whether err means that a listed task was deleted. If so, it prints and counts the task.
func (s *taskSelection) skipDeleted(con console, deleted *deletedTasks, id string, err error) bool {
	if err == nil || len(s.IDs) > 0 || problem(err).Code != "task_not_found" {
		return false
	}
	deleted.count++
	say(con.err, "task %s was deleted before it could be read\n", id)
	return true
}

// err returns nil if the selection is whole.
func (d deletedTasks) err() error {
	const hint = "retention, pruning or a purge deletes tasks; `quorate ledger log` has their records, and --since selects only newer tasks"
	switch {
	case d.session != "":
		return api.Errorf(409, 5, "not_completed", api.RetryNo, "session %q is incomplete: some of its tasks were deleted", d.session).WithHint(hint)
	case d.count > 0:
		return api.Errorf(409, 5, "not_completed", api.RetryNo, "%d of the selected tasks were deleted", d.count).WithHint(hint)
	}
	return nil
}

// isLeasedCarrier reports whether a task is a carrier that its link holds. The link may close it a minute after its
// upload has ended, or only when the device is online again.
func isLeasedCarrier(t *api.Task) bool {
	return t.Action == api.CarrierAction && (t.State == "assigned" || t.State == "running")
}

// listTaskIDs reads all pages of a filter, and returns the tasks that keep accepts, oldest first.
func listTaskIDs(ctx context.Context, cl *client.Client, f api.TaskFilter, keep func(*api.Task) bool) (ids []string, _ error) {
	f.Newest = true // the only order that holds across shards
	f.Brief = true
	f.Limit = api.MaxPage
	for {
		page, err := cl.Tasks(ctx, f)
		if err != nil {
			return nil, err
		}
		for i := range page.Tasks {
			if keep(&page.Tasks[i]) {
				ids = append(ids, page.Tasks[i].TaskID)
			}
		}
		if page.NextCursor == "" {
			slices.Reverse(ids)
			return ids, nil
		}
		f.Cursor = page.NextCursor
	}
}

type taskWaitCmd struct {
	taskSelection `embed:""`
	Timeout       time.Duration `env:"-" placeholder:"DURATION" help:"Stop waiting after this long, and exit with 1. The tasks keep running. Default: no limit."`
}

func (*taskWaitCmd) Help() string {
	return `The command waits for every task, even after one has failed. Filters select the tasks that match when it starts, finished or not. It exits with 1 if none matches, or if tasks of the --session were deleted; --since, --finished-since, --key, --dead-letters and a filter for unfinished tasks skip that check.`
}

// Run waits for the selected tasks, and returns an error unless all complete.
func (c *taskWaitCmd) Run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	if c.Timeout < 0 {
		return usageError{errors.New("--timeout is negative; omit it to wait without a limit")}
	}
	if c.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.Timeout)
		defer cancel()
	}
	ids, err := c.taskIDs(ctx, k, con, cl)
	if err != nil {
		return err
	}
	deleted, err := c.findGap(ctx, cl)
	if err != nil {
		return err
	}
	incomplete := 0
	ahead := readAhead{client: cl, ids: ids}
	if len(c.IDs) == 0 { // named tasks ignore a filter from the environment
		ahead.scope = c.filter(time.Now())
	}
	for i, id := range ids {
		if ahead.skip(id) {
			continue
		}
		t, err := awaitTaskWith(ctx, cl, id, ahead.read)
		if c.skipDeleted(con, &deleted, id, err) {
			continue
		}
		if err != nil {
			return err
		}
		if t.State != "completed" {
			incomplete++
		}
		if err := c.print(con, &t); err != nil {
			return err
		}
		if !c.JSON {
			ahead.after(ctx, i, &t)
		}
	}
	if !c.JSON {
		say(con.out, "%d completed, %d did not complete\n", len(ids)-deleted.count-incomplete, incomplete)
	}
	if err := deleted.err(); err != nil {
		return err
	}
	if incomplete > 0 {
		return api.Errorf(409, 5, "not_completed", api.RetryNo, "%d of %d tasks did not complete", incomplete, len(ids)).
			WithHint("`quorate task why ID` explains a task, and `quorate task retry` takes the same filters")
	}
	return nil
}

func (c *taskWaitCmd) print(con console, t *api.Task) error {
	if c.JSON {
		return json.NewEncoder(con.out).Encode(t)
	}
	if t.State != "completed" {
		say(con.err, "task %s ended %s: %s\n", labelTask(t), t.State, cmp.Or(shownLine(api.ErrorCause(t.LastError)), "no reason given"))
	}
	return nil
}

// labelTask returns a task's ID and the text that tells it from the others in a batch.
func labelTask(t *api.Task) string {
	label := taskLabel(t)
	if label == "" {
		return t.TaskID
	}
	return t.TaskID + " (" + label + ")"
}

// taskLabel returns the start of a task's description, or else of its input or key, as one escaped line.
func taskLabel(t *api.Task) string {
	return short(cmp.Or(t.Description, unescapeHTML(unindent(t.Input)), t.IdempotencyKey), 60)
}

// unescapeHTML undoes the escapes that encoding/json writes for HTML. An escaped backslash begins no escape.
var unescapeHTML = strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&").Replace

// awaitTask returns a finished task or an error.
func awaitTask(ctx context.Context, cl *client.Client, id string) (api.Task, error) {
	return awaitTaskWith(ctx, cl, id, cl.Wait)
}

// awaitTaskWith is awaitTask with a replacement for [client.Client.Wait].
func awaitTaskWith(ctx context.Context, cl *client.Client, id string, wait func(context.Context, string) (api.Task, error)) (api.Task, error) {
	defer explainTaskWait(ctx, cl, id)()
	t, err := wait(ctx, id)
	if t.CompletedAt == nil && ctx.Err() != nil {
		return t, api.Errorf(409, 5, "not_completed", api.RetryNo, "stopped waiting for task %s", id).
			WithHint("no task was cancelled; `quorate task why %s` shows its state", id)
	}
	return t, err
}
