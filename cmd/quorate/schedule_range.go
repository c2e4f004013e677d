package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// triggerRange triggers the times of a range in order. It keeps no state: each time has its usual idempotency key, so a
// repeated command finds the runs that exist.
type triggerRange struct {
	cmd    *scheduleTriggerCmd
	con    console
	client *client.Client

	waits        bool // for each run, because the schedule allows no overlap
	failedBefore int  // runs that had ended without completing when the command reached them
}

// triggeredTime is one line of the output of --json.
type triggeredTime struct {
	Time time.Time `json:"time"`
	api.SubmitVerdict
}

func (c *scheduleTriggerCmd) runRange(ctx context.Context, con console, cl *client.Client) error {
	selection, err := c.selection()
	if err != nil {
		return err
	}
	schedule, err := cl.Schedule(ctx, c.Fleet, c.Name)
	if err != nil {
		return err
	}
	selected, err := cl.ScheduleTimes(ctx, selection)
	if err != nil {
		return err
	}
	r := &triggerRange{cmd: c, con: con, client: cl, waits: schedule.Overlap != api.OverlapAllow}
	r.preview(selected.Times)
	if c.DryRun {
		return printScheduleTimes(con, &selected, c.JSON)
	}
	if err := r.confirm(ctx, len(selected.Times)); err != nil {
		return err
	}
	return r.run(ctx, &selected)
}

func (c *scheduleTriggerCmd) selection() (api.ScheduleRange, error) {
	r := api.ScheduleRange{Name: c.Name, FleetID: c.Fleet, Skipped: c.Skipped}
	switch {
	case c.Time != nil:
		return r, usageError{errors.New("--time cannot be combined with --from, --to, --skipped or --dry-run")}
	case c.From == nil && !c.Skipped:
		return r, usageError{errors.New("--to and --dry-run need --from or --skipped")}
	}
	var err error
	if r.From, err = parseScheduleTime("from", c.From); err != nil {
		return r, err
	}
	r.To, err = parseScheduleTime("to", c.To)
	return r, err
}

// parseScheduleTime returns the zero time for an absent flag. An empty value is an error, because an unset shell
// variable must not select other runs.
func parseScheduleTime(flag string, value *string) (time.Time, error) {
	if value == nil {
		return time.Time{}, nil
	}
	at, err := time.Parse(time.RFC3339, *value)
	if err != nil {
		return at, usageError{fmt.Errorf("--%s %q is not an RFC 3339 time, such as 2027-01-05T02:30:00+01:00", flag, *value)}
	}
	return at, nil
}

func printScheduleTimes(con console, selected *api.ScheduleTimes, wantJSON bool) error {
	if wantJSON {
		return printJSON(con.out, selected)
	}
	for _, at := range selected.Times {
		if err := say(con.out, "%s\n", at.Format(time.RFC3339)); err != nil {
			return err
		}
	}
	return nil
}

func (r *triggerRange) preview(times []time.Time) {
	if len(times) == 0 {
		say(r.con.err, "no time of schedule %s is selected\n", r.cmd.Name)
		return
	}
	order := "all at once"
	if r.waits {
		order = "one run at a time"
	}
	say(r.con.err, "%s from %s to %s, %s\n", plural(len(times), "time", "times"), times[0].Format(time.RFC3339), times[len(times)-1].Format(time.RFC3339), order)
	if r.cmd.Skipped {
		say(r.con.err, "warning: a time that the lost cluster has run will run again; --from and --to select fewer\n")
	}
	if r.waits {
		say(r.con.err, "warning: the schedule's regular times still fire beside these runs\n")
	}
}

func (r *triggerRange) confirm(ctx context.Context, count int) error {
	action := "trigger " + plural(count, "time", "times")
	switch {
	case r.cmd.Yes || count == 0:
	case !isTerminal(r.con.in):
		return usageError{fmt.Errorf("cannot ask for confirmation without a terminal; pass --yes to %s", action)}
	case !confirmed(ctx, r.con, "Really "+action+"?"):
		return errors.New("not confirmed; nothing was submitted")
	}
	return nil
}

func (r *triggerRange) run(ctx context.Context, selected *api.ScheduleTimes) error {
	for _, id := range selected.Unfinished {
		say(r.con.err, "waiting for task %s, the run of a skipped time that was already triggered\n", id)
		if err := r.await(ctx, id); err != nil {
			return err
		}
	}
	for i, at := range selected.Times {
		if err := r.trigger(ctx, at); err != nil {
			say(r.con.err, "stopped at %s, time %d of %d\n", at.Format(time.RFC3339), i+1, len(selected.Times))
			return err
		}
	}
	if r.failedBefore > 0 {
		return api.Errorf(409, 5, "not_completed", api.RetryNo, "every time was submitted, but %s not complete", plural(r.failedBefore, "earlier run did", "earlier runs did")).
			WithHint("`quorate task retry ID` runs a task again")
	}
	return nil
}

// trigger submits one time, and waits for its run if necessary.
func (r *triggerRange) trigger(ctx context.Context, at time.Time) error {
	verdict, err := r.client.TriggerSchedule(ctx, api.ScheduleTrigger{Name: r.cmd.Name, FleetID: r.cmd.Fleet, Time: &at})
	if err != nil {
		e := problem(err)
		if e.Code != "idempotency_key_reused" || e.Task == "" {
			return err
		}
		verdict = api.SubmitVerdict{TaskID: e.Task, Replayed: true} // the schedule's task has changed since that run
	}
	if err := r.print(at, verdict); err != nil || !r.waits {
		return err
	}
	if !verdict.Replayed {
		return r.await(ctx, verdict.TaskID)
	}
	t, err := r.client.Task(ctx, verdict.TaskID, 0)
	switch {
	case err != nil && problem(err).Code == "task_not_found": // only finished tasks are deleted
	case err != nil:
		return err
	case t.CompletedAt == nil:
		return r.await(ctx, t.TaskID)
	case t.State != "completed":
		r.failedBefore++
		say(r.con.err, "task %s had ended %s; continuing\n", t.TaskID, t.State)
	}
	return nil
}

func (r *triggerRange) print(at time.Time, verdict api.SubmitVerdict) error {
	if r.cmd.JSON {
		return json.NewEncoder(r.con.out).Encode(triggeredTime{at, verdict})
	}
	return say(r.con.out, "%s %s\n", at.Format(time.RFC3339), describeTriggered(verdict))
}

// await returns an error unless a run completes.
func (r *triggerRange) await(ctx context.Context, id string) error {
	t, err := awaitTask(ctx, r.client, id)
	if err != nil || t.State == "completed" {
		return err
	}
	return api.Errorf(409, 5, "not_completed", api.RetryNo, "task %s ended %s: %s", id, t.State, shownLine(api.ErrorCause(t.LastError))).
		WithHint("`quorate task retry %s` runs it again; repeat this command to continue with the later times", id)
}
