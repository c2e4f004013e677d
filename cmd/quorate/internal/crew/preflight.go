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

	"github.com/gofrs/flock"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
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
	if r.pool, err = newPool(r.home, r.Agents); err != nil {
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
	tip, err := r.Repo.Tip(ctx, r.Into)
	base := tip
	if err == nil && tip == "" {
		base, err = r.Repo.StartPoint(ctx, r.Into)
	}
	if err != nil {
		return nil, err
	}
	if err := r.Repo.CheckPush(ctx, base); err != nil {
		return nil, err
	}
	if r.budget, err = openBudget(r, tasks); err != nil {
		return nil, err
	}
	r.printPlan(base)
	if err := r.checkBase(ctx, base); err != nil {
		return nil, err
	}
	if err := r.joinRunners(ctx); err != nil {
		return nil, err
	}
	if tip == "" {
		if _, err := r.Repo.Move(ctx, r.Into, "", base); err != nil { // another host may have been first
			return nil, err
		}
	}
	return tasks, r.budget.begin()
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

// printPlan prints what the run will do, and everything that it allows the agents.
func (r *runner) printPlan(base string) {
	line := func(label, format string, args ...any) {
		_ = display.Say(r.Out, "%-12s"+format+"\n", append([]any{label}, args...)...) // as in say
	}
	line("Backlog", "%s", r.Backlog)
	line("Target", "%s at %.12s%s", r.Into, base, map[bool]string{true: ", pushed to " + r.Repo.Remote}[r.Repo.Remote != ""])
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

// checkBase checks the agents' logins, and that the base passes the tests.
func (r *runner) checkBase(ctx context.Context, base string) error {
	place := r.pool.mergePlace
	tree, err := r.Repo.Lock(ctx, place.dir)
	if err != nil {
		return err
	}
	defer tree.Unlock()
	if err := tree.Checkout(ctx, base, true); err != nil {
		return err
	}
	// The setup comes first, because it may install an agent.
	failure, err := r.setUp(ctx, tree, place, nil)
	if failure != "" {
		return fmt.Errorf("the setup command fails on the base %.12s, so no task was started.\n%s", base, failure)
	} else if err != nil {
		return err
	}
	for _, a := range r.Agents {
		if checkErr := a.Driver.Check(ctx, tree.Dir, place.environ()); checkErr != nil {
			err = errors.Join(err, fmt.Errorf("the agent %s is not ready: %w", a.Name, checkErr))
		}
	}
	if err != nil {
		return err
	}
	r.say("Testing the base: %s", r.Test)
	failure, err = r.shell(ctx, place, r.Test, nil)
	if failure != "" {
		return fmt.Errorf("the base %.12s does not pass the tests, so no task was started. The tests ran in a new worktree, without your uncommitted and ignored files; use --setup or .worktreeinclude for those.\n%s", base, failure)
	}
	if err == nil {
		r.green = base
		r.say("The base passes the tests.")
	}
	return err
}
