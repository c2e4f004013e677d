package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

type taskListCmd struct {
	apiFlags        `embed:""`
	taskFilterFlags `embed:""`
	Partial         bool `env:"-" help:"Skip shards that have no leader, instead of failing."`
	onePage         `embed:""`
	Last            int  `placeholder:"N" help:"List the newest N tasks (1 to 1000), newest first. By default the list starts with the oldest."`
	Count           bool `env:"-" help:"Print only the number of tasks."`
	ByCause         bool `env:"-" help:"Count the tasks by capability and innermost error, with * in place of IDs."`
	ByRevision      bool `env:"-" help:"Count the open and the retryable tasks by capability and revision. A task that has not begun counts as revision 0."`
}

func (c *taskListCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	f := c.filter(time.Now())
	f.Partial = c.Partial
	if split := c.Action != "" && c.Action != f.Action; split && !c.JSON {
		say(con.err, "hint: read as %s; --capability says the same\n", commandLine([]string{"--action", f.Action, "--target", f.Target}))
	}
	if c.ByRevision {
		return c.countRevisions(ctx, con, cl, f)
	}
	bar := newProgressBar(con, "searched", c.JSON)
	if c.Count || c.ByCause {
		return c.count(ctx, con, cl, f, bar)
	}
	f.Cursor = c.Cursor
	f.Last = c.Last
	if c.Last == 0 {
		f.Limit = c.Limit
	}
	p, err := fillPage(ctx, cl, f, func(p api.ScanProgress) { bar.show(p.Scanned, p.Total) })
	bar.erase()
	if err != nil || c.JSON {
		return asJSON(con, p, err)
	}
	printTasks(con.out, p.Tasks, slices.Equal(c.State, []string{"awaiting_approval"}), c.Dead || c.Retrying)
	if len(p.Tasks) == 0 && c.Cursor == "" {
		explainNoMatch(con, &f)
	}
	printMissingShards(con, p.MissingShards)
	printNextCursor(con, p.NextCursor)
	return nil
}

// fillPage lists one page, and continues a search that has ended early.
func fillPage(ctx context.Context, cl *client.Client, f api.TaskFilter, progress func(api.ScanProgress)) (api.TaskPage, error) {
	limit := cmp.Or(f.Limit, api.DefaultPage)
	page, err := cl.Tasks(ctx, f)
	for err == nil && page.Progress != nil && len(page.Tasks) < limit {
		progress(*page.Progress)
		earlier := page
		f.Cursor = page.NextCursor
		f.Limit = limit - len(page.Tasks)
		page, err = cl.Tasks(ctx, f)
		page.Tasks = append(earlier.Tasks, page.Tasks...)
		page.MissingShards = append(earlier.MissingShards, page.MissingShards...)
	}
	return page, err
}

// printTasks prints a table. The column of keys is optional, because scripts read the plain list by position.
func printTasks(w io.Writer, tasks []api.Task, inbox, keys bool) {
	header := "PROGRESS DESCRIPTION"
	if inbox {
		header = approvalHeader
	}
	if keys {
		header = "KEY " + header
	}
	printList(w, "TASK STATE CAPABILITY PRIORITY ATTEMPTS AGENT AGE ERROR "+header, tasks, func(t api.Task) []string {
		row := []string{t.TaskID, t.State, t.Action + ":" + t.Target, t.Priority, strconv.Itoa(t.Attempts), dash(t.AgentID), ago(&t.CreatedAt), short(api.ErrorCause(t.LastError), 50)}
		if keys {
			row = append(row, dash(t.IdempotencyKey))
		}
		if inbox {
			return append(row, approvalColumns(&t)...)
		}
		return append(row, short(string(t.Progress), 40), cmp.Or(listedDescription(&t, 60), taskLabel(&t)))
	})
}

func printMissingShards(con console, shards []uint32) {
	slices.Sort(shards)
	for _, shard := range slices.Compact(shards) {
		say(con.err, "incomplete: shard %d has no leader\n", shard)
	}
}

func (c *taskListCmd) count(ctx context.Context, con console, cl *client.Client, f api.TaskFilter, bar *progressBar) error {
	if c.Last != 0 || c.Cursor != "" {
		return usageError{errors.New("a count covers every match; omit --last and --cursor")}
	}
	r := api.TaskCountRequest{TaskFilter: f}
	if c.ByCause {
		r.GroupBy = api.GroupByCause
	}
	n, err := cl.CountTasks(ctx, r)
	for err == nil && n.NextCursor != "" {
		bar.show(n.Progress.Scanned, n.Progress.Total)
		earlier := n.Groups
		r.Cursor = n.NextCursor
		n, err = cl.CountTasks(ctx, r)
		n.Groups = mergeGroups(earlier, n.Groups)
	}
	bar.erase()
	if err != nil || c.JSON {
		return asJSON(con, n, err)
	}
	printMissingShards(con, n.MissingShards)
	if n.Count == 0 {
		explainNoMatch(con, &f)
	}
	if !c.ByCause {
		return say(con.out, "%d\n", n.Count)
	}
	ungrouped := n.Count
	err = printList(con.out, "TASKS CAPABILITY CAUSE", n.Groups, func(g api.TaskGroup) []string {
		ungrouped -= g.Count
		return []string{strconv.Itoa(g.Count), g.Action + ":" + g.Target, dash(g.Cause)}
	})
	if ungrouped > 0 {
		say(con.err, "incomplete: there are too many causes, so the rows omit %d of %d tasks\n", ungrouped, n.Count)
	}
	return err
}

// mergeGroups adds up the groups of two parts of a count, largest first.
func mergeGroups(all, more []api.TaskGroup) []api.TaskGroup {
	for _, g := range more {
		i := slices.IndexFunc(all, func(x api.TaskGroup) bool { return x.Cause == g.Cause && x.Action == g.Action && x.Target == g.Target })
		if i < 0 {
			all = append(all, g)
		} else {
			all[i].Count += g.Count
		}
	}
	slices.SortStableFunc(all, func(a, b api.TaskGroup) int { return b.Count - a.Count })
	return all
}
