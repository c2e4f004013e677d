package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const bulkHelp = `

With filters instead of a task, the command counts the matching tasks, asks for confirmation, and acts on all of them. It leaves tasks alone that were created, retried or finished after the count. To continue after an interruption, repeat the command with the --cutoff that it printed. It exits with 1 if it has skipped a task, and prints why.`

var bulkPastTense = map[string]string{api.BulkCancel: "cancelled", api.BulkRetry: "retried", api.BulkDismiss: "dismissed", api.BulkPurge: "purged"}

var (
	errEmptyTask        = errors.New("the task is empty; check for an unset shell variable")
	errEmptyFleetFilter = errors.New("--fleet is empty; check for an unset shell variable")
	errNoSelection      = errors.New("specify a task, a filter such as --session or --error, or --all")
)

// someTasks holds the flags of commands that operate on one task, or on all tasks that a filter selects.
type someTasks struct {
	callerFlags     `embed:""`
	ID              string   `arg:"" task:"" optional:"" help:"Task ID, short ID or key."`
	More            []string `arg:"" task:"" optional:"" help:"Further tasks. The command runs for each in turn."`
	taskFilterFlags `embed:""`
	All             bool   `filter:"" env:"-" help:"Act on every task, without a filter."`
	DryRun          bool   `env:"-" help:"Only count the tasks, and list the first ones."`
	Yes             bool   `short:"y" env:"-" help:"Do not ask for confirmation."`
	Cutoff          string `env:"-" help:"Continue the dry run or command that printed it."`
	JSON            bool   `name:"json" help:"Print JSON."`
}

// givenFilters returns the filter flags on the command line. Variables and the configuration file only narrow a
// selection. An empty value is an error, because it would widen one.
func givenFilters(k *kong.Context) (names []string, _ error) {
	for _, p := range k.Path {
		if p.Positional != nil && p.Positional.Target.IsZero() {
			return nil, usageError{errEmptyTask}
		}
		if p.Flag == nil || p.Resolved {
			continue
		}
		v := p.Flag.Target
		empty := v.IsZero() || v.Kind() == reflect.Slice && v.Len() == 0
		selects := p.Flag.Tag.Has("filter") || p.Flag.Name == "cutoff"
		if selects && empty && p.Flag.Name != "fleet" {
			return nil, usageError{fmt.Errorf("--%s is empty; check for an unset shell variable", p.Flag.Name)}
		}
		if p.Flag.Tag.Has("filter") {
			names = append(names, p.Flag.Name)
		}
	}
	return names, nil
}

// onlyFilters reports whether the command line has no other filter than the named ones, and no flag of a bulk operation.
func (c *someTasks) onlyFilters(k *kong.Context, allowed ...string) bool {
	given, err := givenFilters(k)
	other := slices.ContainsFunc(given, func(name string) bool { return !slices.Contains(allowed, name) })
	return err == nil && !other && !c.DryRun && c.Cutoff == ""
}

// single reports whether the command acts on one task at once.
func (c *someTasks) single(k *kong.Context) bool { return c.ID != "" && c.onlyFilters(k, "fleet") }

// forEach runs a command once for each named task, or once for the filters. A refused task does not stop the others.
func (c *someTasks) forEach(ctx context.Context, con console, run func() error) error {
	if len(c.More) == 0 {
		return run()
	}
	ids := append([]string{c.ID}, c.More...)
	if slices.Contains(ids, "") {
		return usageError{errEmptyTask}
	}
	refused := 0
	for i, id := range ids {
		if slices.Contains(ids[:i], id) {
			continue
		}
		c.ID = id
		err := run()
		if err == nil {
			continue
		}
		if ctx.Err() != nil || errors.As(err, new(usageError)) {
			return err
		}
		refused++
		printRefusal(con, id, err)
	}
	if refused > 0 {
		return fmt.Errorf("the command failed for %d of %d tasks", refused, len(ids))
	}
	return nil
}

func printRefusal(con console, id string, err error) {
	say(con.err, "%s: %v\n", id, err)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Hint != "" {
		say(con.err, "  hint: %s\n", e.Hint)
	}
}

// selection returns the filter, and the time from which its ages count. That time is the first part of --cutoff.
func (c *someTasks) selection(k *kong.Context) (f api.TaskFilter, began time.Time, _ error) {
	given, err := givenFilters(k)
	switch {
	case err != nil:
		return f, began, err
	case slices.Contains(given, "fleet") && c.Fleet == "":
		return f, began, usageError{errEmptyFleetFilter}
	case c.ID == "" && len(given) == 0:
		return f, began, usageError{errNoSelection}
	}
	millis := time.Now().UnixMilli()
	if c.Cutoff != "" {
		prefix, rest, _ := strings.Cut(c.Cutoff, ".")
		millis, err = strconv.ParseInt(prefix, 36, 64)
		if err != nil || rest == "" {
			return f, began, usageError{errors.New("--cutoff is invalid; copy the whole value that the command printed")}
		}
	}
	began = time.UnixMilli(millis)
	f = c.filter(began)
	f.ID = c.ID
	return f, began, nil
}

// runBulk counts the selected tasks, asks for confirmation, and applies the verb.
func (c *someTasks) runBulk(ctx context.Context, k *kong.Context, con console, cl *client.Client, verb, reason string) error {
	f, began, err := c.selection(k)
	if err != nil {
		return err
	}
	r := api.BulkRequest{Verb: verb, Reason: reason, All: c.All, DryRun: true}
	_, r.Cutoff, _ = strings.Cut(c.Cutoff, ".")
	bar := newProgressBar(con, "counted", c.JSON)
	plan, err := cl.Bulk(ctx, f, r, func(sum api.BulkResult) { bar.show(sum.Matched, 0) })
	bar.erase()
	if err != nil {
		return err
	}
	r.Cutoff = plan.Cutoff
	plan.Cutoff = strconv.FormatInt(began.UnixMilli(), 36) + "." + plan.Cutoff
	if plan.Matched == 0 && !c.JSON {
		defer explainEmptyPlan(ctx, con, cl, verb, f)
	}
	if c.DryRun || plan.Matched == 0 {
		return c.printPlan(con, verb, &plan)
	}
	if err := c.confirm(ctx, con, verb, &plan); err != nil {
		return err
	}
	if !c.JSON { // now, because the process may be killed
		say(con.err, "if interrupted, repeat the command with --cutoff %s\n", plan.Cutoff)
	}
	r.DryRun = false
	bar = newProgressBar(con, bulkPastTense[verb], c.JSON)
	bar.show(0, plan.Matched)
	result, err := cl.Bulk(ctx, f, r, func(sum api.BulkResult) { bar.show(sum.Matched, plan.Matched) })
	bar.erase()
	if err != nil {
		return problem(err).WithHint("at least %d of %d tasks were %s; to continue, repeat the command with --cutoff %s", result.Done, plan.Matched, bulkPastTense[verb], plan.Cutoff)
	}
	result.Cutoff = plan.Cutoff
	return c.printResult(con, verb, &result, plan.Matched)
}

func (c *someTasks) printPlan(con console, verb string, plan *api.BulkResult) error {
	if c.JSON {
		return printJSON(con.out, plan)
	}
	if plan.Matched == 0 {
		return say(con.out, "no task to %s\n", verb)
	}
	if len(plan.Examples) > 0 || plan.Messages == 0 {
		printTasks(con.out, plan.Examples, false, true)
	}
	err := say(con.out, "%s to %s\n", plural(plan.Eligible(), "task", "tasks"), verb)
	printBreakdown(con.out, verb, plan, "will be skipped")
	say(con.err, "to leave later tasks alone, replace --dry-run with --cutoff %s\n", plan.Cutoff)
	return err
}

func (c *someTasks) confirm(ctx context.Context, con console, verb string, plan *api.BulkResult) error {
	if c.Yes {
		return nil
	}
	action := verb + " " + plural(plan.Eligible(), "task", "tasks")
	if !isTerminal(con.in) {
		return usageError{fmt.Errorf("cannot ask for confirmation without a terminal; pass --yes to %s", action)}
	}
	printTasks(con.err, plan.Examples, false, true)
	printBreakdown(con.err, verb, plan, "will be skipped")
	if !confirmed(ctx, con, "Really "+action+"?") {
		return errors.New("not confirmed; nothing was changed")
	}
	return nil
}

// confirmed asks a question, and reports whether the user answers yes before ctx ends.
func confirmed(ctx context.Context, con console, question string) bool {
	answer := make(chan string, 1)
	go func() { answer <- ask(con, question) }() // a read cannot be interrupted; it ends with the process
	select {
	case a := <-answer:
		return a == "yes" || a == "y"
	case <-ctx.Done():
		return false
	}
}

func (c *someTasks) printResult(con console, verb string, result *api.BulkResult, confirmed int) (err error) {
	if skipped := result.Matched - result.Done; skipped > 0 {
		err = fmt.Errorf("%s skipped", plural(skipped, "task was", "tasks were"))
	}
	if c.JSON {
		return errors.Join(printJSON(con.out, result), err)
	}
	say(con.out, "%d %s\n", result.Done, bulkPastTense[verb])
	printBreakdown(con.out, verb, result, "skipped")
	if rest := confirmed - result.Matched; rest > 0 {
		say(con.out, "%d more %s with their workflow or by a request whose response was lost, or no longer matching\n", rest, bulkPastTense[verb])
	}
	return err
}

// printBreakdown explains the count of a dry run or a result.
func printBreakdown(w io.Writer, verb string, r *api.BulkResult, skipped string) {
	if r.Children > 0 {
		say(w, "  %s and %s\n", plural(r.Eligible()-r.Children, "workflow or standalone task", "workflows or standalone tasks"), plural(r.Children, "child", "children"))
	}
	if r.Messages > 0 {
		say(w, "  this includes %s of keyed workflows\n", plural(r.Messages, "unread message", "unread messages"))
	}
	if verb == api.BulkRetry && r.Children > 0 {
		say(w, "  a child is retried with its workflow, even a dismissed one\n")
	}
	if verb == api.BulkRetry && r.Dismissed > 0 {
		say(w, "  this includes %s, which --dead-letters excludes\n", plural(r.Dismissed, "dismissed task", "dismissed tasks"))
	}
	for _, s := range r.Skipped {
		say(w, "%d %s with %s, such as %s\n  %s\n", s.Count, skipped, s.Code, strings.Join(s.TaskIDs, " "), s.Detail)
		if s.Hint != "" {
			say(w, "  hint: %s\n", s.Hint)
		}
	}
}

type taskPurgeCmd struct {
	someTasks `embed:""`
	Reason    string `env:"-" help:"Reason to record in the audit log. It cannot be erased, so name no person."`
}

func (*taskPurgeCmd) Help() string {
	return `Purging cannot be undone, and needs the role admin. The audit records stay, and so does the key of an exactly_once task. Any other key can then run again.

Children are purged only if they match too, and their workflow no longer needs them. To remove the text of a whole workflow, use "ledger erase".` + bulkHelp
}

func (c *taskPurgeCmd) Run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	return c.forEach(ctx, con, func() error { return c.run(ctx, k, con, cl) })
}

func (c *taskPurgeCmd) run(ctx context.Context, k *kong.Context, con console, cl *client.Client) error {
	if c.single(k) {
		t, err := cl.Task(ctx, c.ID, 0)
		if err != nil {
			return err
		}
		if t.CompletedAt == nil {
			return fmt.Errorf("task %s is %s, and only a finished task can be purged; cancel it first", t.TaskID, t.State)
		}
	}
	return c.runBulk(ctx, k, con, cl, api.BulkPurge, c.Reason)
}
