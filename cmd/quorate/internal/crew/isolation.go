package crew

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/probe"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
)

// probeSlack is how long the tests may run on broken files, beyond twice their normal time. They may wait
// forever for a server that cannot start.
const probeSlack = time.Minute

// installRetry is the pause between two attempts to lock a shared install.
const installRetry = 50 * time.Millisecond

const isolationAdvice = `Use relative paths, and install the project inside each worktree with --setup, as in:
  --setup 'python3 -m venv .venv && .venv/bin/pip install -e . pytest' --test '.venv/bin/python -m pytest'
  --setup 'npm ci' --test 'npm test'`

// testBase checks that the base, which is set up in tree, passes the tests, and that they test the worktree.
func (r *runner) testBase(ctx context.Context, tree *repo.Tree, base string) error {
	files, err := r.Repo.RegularFiles(ctx, base)
	if err != nil {
		return err
	}
	place := r.pool.mergePlace
	p := &probe.Probe{Checkout: r.Repo.Root, Worktree: tree.Dir, Dir: tree.WorkDir(), Files: files, Test: r.Test, Setup: r.Setup, Env: place.environ(),
		AllowLeaks: r.AllowOutsideFiles}
	r.say("Testing the base: %s", r.Test)
	began := time.Now()
	var res commandResult
	p.TraceImports(func(env ...string) {
		p.Observe(func() { res, err = r.shell(ctx, place, r.Test, nil, env...) })
	})
	if res.failure != "" {
		r.say("The base fails the tests; see %s. Testing it again.", r.keepOutput(ctx, nil, res.failure, "").Log)
		p.Observe(func() { res, err = r.test(ctx, tree, base, nil) })
	}
	if err != nil {
		return err
	}
	if res.failure != "" {
		failure := describeFailure(r.keepOutput(ctx, nil, res.failure, ""))
		return fmt.Errorf("the base %.12s does not pass the tests, so no task was started. The tests ran in a new worktree, without your uncommitted and ignored files; use --setup or .worktreeinclude for those. Submodules need --setup 'git submodule update --init --recursive'.\n%s", base, expandTabs(failure))
	}
	editable := p.SharedInstall()
	found, err := r.runProbe(ctx, p, tree, base, 2*time.Since(began)+probeSlack)
	if err != nil {
		return err
	}
	if err := r.reportProbe(found); err != nil {
		return err
	}
	if install := cmp.Or(editable, found.Shared); install != "" {
		r.sharedInstall = true
		r.say("Warning: the project is installed outside the worktree, in %s. Setups and merge tests therefore run one at a time, and an agent's own tests may run another task's code. If you use that environment, install your checkout again after the run.\n%s", install, display.Lines(isolationAdvice))
	}
	return nil
}

// reportProbe prints the probe's result and the checks that it could not make. It returns an error for a leak.
func (r *runner) reportProbe(found probe.Result) error {
	used := "your checkout"
	evidence := fmt.Sprintf("They take %s from %s, through %s", listOf(found.Leaked), r.Repo.Root, cmp.Or(found.Via, "an installed package, a search path or a link"))
	if found.Copy != "" {
		used = "another copy of the project"
		evidence = "They import " + found.Copy
	}
	switch {
	case len(found.Leaked) > 0 && !r.AllowOutsideFiles:
		if len(found.Undecided) > 0 {
			evidence += ". They or another program also opened " + listOf(found.Undecided) + " in your checkout"
		}
		return fmt.Errorf("the tests use %s instead of the worktree, so a broken change would pass, and no task was started. %s.\n%s", used, evidence, leakAdvice(found))
	case len(found.Leaked) > 0:
		r.say("Warning: the tests use %s instead of the worktree, so a broken change can be merged (--allow-outside-files). %s.", used, evidence)
	case found.Blind:
		r.say("Warning: the tests also pass when the worktree's source files are broken, so a broken change can be merged. If they use an installed copy, install the worktree's with --setup.")
	case !found.Sees:
		r.say("Not checked: whether the tests notice a broken file, because no file was recognized as source code.")
	case len(found.Undecided) == 0:
		r.say("The test command sees the worktree.")
	}
	if len(found.Undecided) > 0 {
		r.say("Warning: the tests or another program opened %s in your checkout. If the tests use those copies, a change to them is merged untested.", listOf(found.Undecided))
	}
	if len(found.Copied) > 0 {
		r.say("Warning: the tests also import %s from outside the worktree, so a change to them is merged untested.", listOf(found.Copied))
	}
	if found.Unwatched {
		r.say("Not checked: which files the tests open in your checkout, for example through PATH. That needs Linux, within its inotify limits.")
	}
	return nil
}

// leakAdvice returns the remedy for a leak.
func leakAdvice(found probe.Result) string {
	advice := isolationAdvice
	if found.Via == "PATH" {
		advice = "Put the worktree's directory first in PATH, as in:\n  --test 'export PATH=\"$(git rev-parse --show-toplevel)/" + found.Path + ":$PATH\"; make test'"
	}
	return advice + "\nIf no task will change these files, pass --allow-outside-files."
}

// lockInstall waits until no other worktree of the clone sets up or tests a shared install. A setup would
// otherwise replace the code that a merge is testing.
func (r *runner) lockInstall(ctx context.Context) (unlock func(), err error) {
	if !r.sharedInstall {
		return func() {}, nil
	}
	lock := flock.New(filepath.Join(filepath.Dir(r.home), "install.lock"))
	_, err = lock.TryLockContext(ctx, installRetry)
	return func() { _ = lock.Close() }, err // the lock also ends with the process
}

// runProbe runs the probe in tree, with a time limit for each run of the tests, and then restores the base.
func (r *runner) runProbe(ctx context.Context, p *probe.Probe, tree *repo.Tree, base string, limit time.Duration) (probe.Result, error) {
	edited := false
	p.Prepare = func(ctx context.Context, edit func() error) (bool, error) {
		if !edited {
			r.say("Checking that the tests notice broken files in the worktree.")
		}
		edited = true
		if err := tree.Checkout(ctx, base, true); err != nil {
			return false, err
		}
		if err := edit(); err != nil {
			return false, err
		}
		failure, err := r.setUp(ctx, tree, r.pool.mergePlace, nil)
		return failure == "", err
	}
	p.Run = func(ctx context.Context, env ...string) (bool, error) {
		limited, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		res, err := r.shell(limited, r.pool.mergePlace, r.Test, nil, env...)
		if limited.Err() != nil {
			return false, ctx.Err()
		}
		return res.failure == "", err
	}
	found, err := p.Check(ctx)
	if edited { // the setup may have installed the broken files somewhere, so this outlasts an interrupt
		restoring, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(ctx, func() { time.AfterFunc(stopTimeout, cancel) })()
		_, restoreErr := p.Prepare(restoring, func() error { return nil })
		err = cmp.Or(err, restoreErr)
	}
	return found, err
}
