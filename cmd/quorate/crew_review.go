package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/quorate/quorate/cmd/quorate/internal/crew"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// find returns the task that an ID, its prefix, a short ID or a key names.
func (f *crewFlags) find(ctx context.Context, cl *client.Client, id string) (api.Task, error) {
	name, _ := f.name(ctx) // outside a repository, every backlog is searched
	t, err := board.Find(ctx, cl, f.Fleet, name, id)
	if err != nil && id != "" && problem(err).Retry == api.RetryNo {
		if found, _ := findTasks(ctx, cl, f.Fleet, id); len(found) == 1 { // otherwise the first error stands
			t, err = board.Find(ctx, cl, f.Fleet, name, found[0].TaskID)
		}
	}
	switch {
	case err != nil:
	case t.Action != backlog.Action:
		err = fmt.Errorf("task %s is not in a crew's backlog; use `quorate task` for other tasks", t.TaskID)
	case f.Backlog != "" && f.Backlog != t.Target || f.Fleet != "" && f.Fleet != t.FleetID:
		err = fmt.Errorf("task %s is in the backlog %s of the fleet %s; omit --backlog and --fleet", t.TaskID, t.Target, t.FleetID)
	}
	return t, err
}

// crewTaskFlags are the arguments of a command about one task.
type crewTaskFlags struct {
	crewFlags `embed:""`
	ID        string `arg:"" name:"task" help:"Task ID, or a unique prefix."`
	JSON      bool   `name:"json" help:"Print JSON."`
}

type crewShowCmd struct {
	crewTaskFlags `embed:""`
}

// Help returns the details that --help prints.
func (*crewShowCmd) Help() string {
	return `These flags hold a change until you decide:

  - unfinished: The work is not done, or a command awaits approval. Approving
    resumes the task if the run's token may reply.
  - tests: Tests or assertions were removed, loosened, skipped or renamed
    away, or the test command's scripts, its configuration or git hooks
    changed.
  - secret: A new key, password or .env file.
  - artifact: A build product, a new binary over 1 MiB, or any file over 5
    MiB.
  - dropped: An ignored source file, or an edit to a .worktreeinclude file. It
    is saved in .git/quorate-dropped/TASK, and restored for the task's next
    turn.`
}

func (c *crewShowCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	t, err := c.find(ctx, cl, c.ID)
	if err != nil {
		return err
	}
	others, err := board.Tasks(ctx, cl, t.FleetID, t.Target) // for the titles of its dependencies
	it := board.OpenRecord(ctx, ".").Items(ctx, append(others, t))[len(others)]
	if err == nil && it.CanAccept() {
		err = refreshChange(ctx, &t, &it)
	}
	if err != nil || c.JSON {
		return asJSON(con, it, err)
	}
	return board.Show(con.out, it)
}

// refreshChange gives an item the change that crew accept would queue in this clone.
func refreshChange(ctx context.Context, t *api.Task, it *backlog.Item) error {
	commit := editedCommit(ctx, t)
	current := commit == it.Commit && it.Change != nil && it.Change.Diff != ""
	r, err := repo.Open(ctx, ".", "")
	if current || err != nil { // outside a clone, only the stored change can be accepted
		return nil
	}
	change, err := crew.ChangeAt(ctx, r, t, commit)
	if err == nil {
		it.Commit, it.Change = commit, change
	} else if commit != it.Commit { // otherwise the work is in another clone
		return fmt.Errorf("cannot read the edits on %s: %w", repo.Branch(t.TaskID), err)
	}
	return nil
}

type crewDecisionFlags struct {
	crewTaskFlags `embed:""`
	byFlag        `embed:""`
}

type crewAcceptCmd struct {
	crewDecisionFlags `embed:""`
}

// Help returns the details that --help prints.
func (*crewAcceptCmd) Help() string {
	return `The task must be held, failed or cancelled, and have saved work. Its change
includes your edits to its branch in this clone. After a conflict, a failed
test, hook or gate, or a later edit, the task needs you again. A later turn
ends an acceptance.

The report shows the decision and its author at once; "crew run" carries it
out when a slot is available. Accepting needs the role submitter, approver or
admin. A cluster without authentication cannot tell a person from an agent.`
}

func (c *crewAcceptCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return c.decide(ctx, con, cl, backlog.Accept)
}

type crewCloseCmd struct {
	crewDecisionFlags `embed:""`
}

// Help returns the details that --help prints.
func (*crewCloseCmd) Help() string {
	return `The task must be held, queued, waiting, failed or cancelled. Its branch stays.
Its dependants start once its own dependencies are merged or closed. Named
gates do not judge a closed task.

The report shows the decision and its author at once; "crew run" carries it
out when a slot is available. Closing needs the role submitter, approver or
admin.`
}

func (c *crewCloseCmd) Run(ctx context.Context, con console, cl *client.Client) error {
	return c.decide(ctx, con, cl, backlog.Close)
}

// acceptWarnings explain the consequences of accepting a flag.
var acceptWarnings = map[string]string{
	backlog.FlagSecret:  "may contain a secret, which a run with --remote will push",
	backlog.FlagDropped: "is not part of the merge; its flag says where it is saved",
}

// decide records a decision, and says what happens next.
func (c *crewDecisionFlags) decide(ctx context.Context, con console, cl *client.Client, verb string) error {
	t, err := c.find(ctx, cl, c.ID)
	if err != nil {
		return err
	}
	queues, err := cl.Agents(ctx, backlog.Queues(&t))
	if err != nil {
		return err
	}
	s := backlog.StateOf(&t)
	d := backlog.Decision{Verb: verb, Task: t.TaskID, Round: s.Round, Commit: editedCommit(ctx, &t), By: c.byFlag.name()}
	repeated, err := d.Check(&t, queues.Agents)
	if err == nil && !repeated {
		_, err = cl.Signal(ctx, t.TaskID, d.Signal())
	}
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "invalid_step" {
		return fmt.Errorf("cannot %s task %s: the node is of an earlier release; upgrade the cluster", verb, t.TaskID)
	}
	if err == nil {
		t, err = c.find(ctx, cl, t.TaskID)
	}
	it := backlog.ItemOf(&t)
	if err != nil || c.JSON {
		return asJSON(con, it, err)
	}
	run := "The next `quorate crew run`"
	if len(queues.Agents) > 0 {
		run = "The active run"
	}
	switch {
	case repeated:
		return say(con.out, "%s is already %s\n", t.TaskID, cmp.Or(it.Decided(), it.Status))
	case verb == backlog.Close && len(t.WaitsFor) > 0 && t.Epoch == 0:
		return say(con.out, "closed %s. The tasks that follow it start once its own dependencies are merged or closed.\n", t.TaskID)
	case verb == backlog.Close:
		return say(con.out, "closed %s. %s starts the tasks that follow it.\n", t.TaskID, run)
	case d.Commit != s.Commit:
		say(con.err, "This includes the edits on %s since the agent's last turn. If the crew runs in another clone, push that branch before it runs.\n", repo.Branch(t.TaskID))
	}
	for _, f := range cmp.Or(s.Change, &backlog.Change{}).Flags {
		if warning := acceptWarnings[f.Kind]; warning != "" && d.Commit == s.Commit {
			say(con.err, "warning: %s %s\n", f.Path, warning)
		}
	}
	return say(con.out, "accepted %s at %.10s. %s tests and merges it, without another turn.\n", t.TaskID, d.Commit, run)
}

// editedCommit returns the commit of a task's work, with the edits that a person has made in this clone.
func editedCommit(ctx context.Context, t *api.Task) string {
	s := backlog.StateOf(t)
	if r, err := repo.Open(ctx, ".", ""); err == nil && s.Commit != "" {
		latest, err := r.Latest(ctx, repo.Work{Task: t.TaskID, Branch: s.Branch, Commit: s.Commit})
		if err == nil && (s.Store == r.Clone || r.Contains(ctx, latest, s.Commit)) {
			return latest
		}
	}
	return backlog.ItemOf(t).Commit // the runner asks again if its branch differs
}
