package crew

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gofrs/flock"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
)

// lockHome takes the first directory for worktrees that no other runner of this clone uses.
func (r *runner) lockHome() (unlock func(), err error) {
	for n := 1; ; n++ {
		r.home = filepath.Join(r.Dir, filepath.Base(r.Repo.Root)+"-"+r.Repo.CloneID(), strconv.Itoa(n))
		if err := os.MkdirAll(r.home, 0o700); err != nil {
			return nil, err
		}
		lock := flock.New(filepath.Join(r.home, "runner.lock"))
		if locked, err := lock.TryLock(); locked || err != nil {
			return func() { _ = lock.Close() }, err // the lock also ends with the process
		}
	}
}

// preflight makes every check that needs no model, prints the permissions, and creates the target
// branch. It returns the backlog's tasks.
func (r *runner) preflight(ctx context.Context) (tasks []api.Task, err error) {
	if tasks, err = r.chooseFleet(ctx); err != nil {
		return nil, err
	}
	if err := r.checkDir(tasks); err != nil {
		return nil, err
	}
	if r.pool, err = newPool(r.home, r.Agents); err != nil {
		return nil, err
	}
	if err := r.checkGates(ctx); err != nil {
		return nil, err
	}
	if err := r.Repo.Recover(ctx, r.home); err != nil {
		return nil, err
	}
	if r.Into == "" {
		r.Into = r.defaultTarget(ctx, tasks)
	}
	if err := r.Repo.CheckTarget(ctx, r.Into); err != nil {
		return nil, err
	}
	r.remember(ctx, board.Items(tasks)...)
	r.followed = r.Repo.CurrentBranch(ctx)
	tip, base, err := r.chooseBase(ctx)
	if err != nil {
		return nil, err
	}
	if r.budget, err = openBudget(r, tasks); err != nil {
		return nil, err
	}
	tree, err := r.lockPlace(ctx, r.pool.mergePlace)
	if err != nil {
		return nil, err
	}
	defer tree.Unlock()
	r.printPlan(ctx, base)
	if err := r.checkBase(ctx, tree, base); err != nil {
		return nil, err
	}
	if err := r.joinRunners(ctx); err != nil {
		return nil, err
	}
	if tip != base {
		if _, err := tree.Move(ctx, r.Into, tip, base); err != nil { // another host may have been first
			return nil, err
		}
	}
	if r.Repo.Remote == "" && !r.NoTargetLock {
		r.targetLock = r.Repo.TargetLock(r.home, r.Into)
	}
	r.bypasses.tip = base
	return tasks, r.budget.begin()
}

// startDir returns the starting directory as a checkpoint records it.
func (r *runner) startDir() string { return cmp.Or(r.Repo.Subdir, ".") }

// checkDir refuses to continue tasks in another directory, where the same command runs other tests.
func (r *runner) checkDir(tasks []api.Task) error {
	for i := range tasks {
		t := &tasks[i]
		if dir := backlog.StateOf(t).Subdir; dir != "" && dir != r.startDir() && !finished(t) && !r.DirChosen {
			return fmt.Errorf("the task %s began in the repository's directory %q, but this run would test %q; start the run there, or pass --dir . to continue here", t.TaskID, dir, r.startDir())
		}
	}
	return nil
}

// chooseFleet confines the run to one fleet, so that no other tenant's task runs on this host. It
// returns the backlog's tasks.
func (r *runner) chooseFleet(ctx context.Context) ([]api.Task, error) {
	given := r.Fleet
	r.Fleet = cmp.Or(given, api.DefaultFleet)
	tasks, err := board.Tasks(ctx, r.Client, r.Fleet, r.Backlog)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "fleet_not_yours" && given == "" {
		r.Fleet = "" // the token has a fleet, which confines the run
		return board.Tasks(ctx, r.Client, "", r.Backlog)
	}
	return tasks, err
}

func (r *runner) planLine(label, format string, args ...any) {
	_ = display.Say(r.Out, "%-12s"+format+"\n", append([]any{label}, args...)...) // as in say
}

// printPlan prints what the run will do, and everything that it allows the agents.
func (r *runner) printPlan(ctx context.Context, base string) {
	line := r.planLine
	line("Backlog", "%s", r.Backlog)
	line("Target", "%s at %.12s%s", r.Into, base, map[bool]string{true: ", pushed to " + r.Repo.Remote}[r.Repo.Remote != ""])
	r.printUncommitted(ctx)
	line("Directory", "%s", cmp.Or(r.Repo.Subdir, "the repository's root"))
	line("Signing", "%s", cmp.Or(r.Repo.Signing, "none"))
	line("Worktrees", "%s", r.home)
	line("Budget", "%s", r.budget)
	if !r.Until.IsZero() {
		line("Until", "%s", r.Until.Format("Mon 15:04"))
	}
	line("Permissions", "%s", "the tests, and the code that the agents write, run as your user")
	for _, a := range r.Agents {
		if a.Slots > 0 {
			line("", "%s (%d): %s", a.Name, a.Slots, a.Driver.Permissions(false))
		}
		if slices.Contains(r.Reviewers, a.Name) {
			line("", "%s (review): %s", a.Name, a.Driver.Permissions(true))
		}
	}
}

// printUncommitted names the user's work that the worktrees lack.
func (r *runner) printUncommitted(ctx context.Context) {
	switch files, err := r.Repo.Uncommitted(ctx); {
	case err != nil:
		r.planLine("Omitted", "any uncommitted files; cannot list them: %v", err)
	case len(files) == 1:
		r.planLine("Omitted", "1 uncommitted file (%s), which the agents will not see", files[0])
	case len(files) > 1:
		r.planLine("Omitted", "%d uncommitted files (%s), which the agents will not see", len(files), listOf(files))
	}
}

// checkBase checks the agents' logins, that the base passes the tests, and that it accepts a commit.
func (r *runner) checkBase(ctx context.Context, tree *repo.Tree, base string) error {
	place := r.pool.mergePlace
	if err := tree.Checkout(ctx, base, true); err != nil {
		return err
	}
	// The setup comes first, because it may install an agent.
	failure, err := r.setUp(ctx, tree, place, nil)
	if failure != "" {
		return fmt.Errorf("the setup command fails on the base %.12s, so no task was started.\n%s", base, expandTabs(failure))
	} else if err != nil {
		return err
	}
	r.planLine("Hooks", "%s", cmp.Or(strings.Join(tree.Hooks(ctx), ", "), "none")) // the setup may have installed them
	for _, a := range r.Agents {
		if checkErr := a.Driver.Check(ctx, tree.WorkDir(), place.environ()); checkErr != nil {
			err = errors.Join(err, fmt.Errorf("the agent %s is not ready: %w", a.Name, checkErr))
		}
	}
	if err != nil {
		return err
	}
	if err := r.testBase(ctx, tree, base); err != nil {
		return err
	}
	r.say("Rehearsing a commit%s.", map[bool]string{true: " and a push"}[r.Repo.Remote != ""])
	if err := tree.Rehearse(ctx, base, r.Into); err != nil {
		return fmt.Errorf("the rehearsal failed, so no task was started. Hooks run in a new worktree with a detached HEAD; install their tools with --setup, or see --no-commit-hooks. Commits are signed if commit.gpgSign is set.\n%w", err)
	}
	r.say("The base passes the tests.")
	return nil
}
