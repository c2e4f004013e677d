package crew

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/probe"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
)

// probeSlack is how long the tests may run on broken files, beyond twice their normal time. They may wait
// forever for a server that cannot start.
const probeSlack = time.Minute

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
	p := &probe.Probe{Checkout: r.Repo.Root, Worktree: tree.Dir, Dir: tree.WorkDir(), Files: files, Test: r.Test, Setup: r.Setup, Env: place.environ()}
	r.say("Testing the base: %s", r.Test)
	began := time.Now()
	var res commandResult
	p.Observe(func() { res, err = r.shell(ctx, place, r.Test, nil) })
	if res.failure != "" {
		r.say("The base fails the tests; see %s. Testing it again.", r.keepOutput(ctx, nil, res.failure, "").Log)
		p.Observe(func() { res, err = r.test(ctx, tree, base, nil) })
	}
	if err != nil {
		return err
	}
	if res.failure != "" {
		failure := describeFailure(r.keepOutput(ctx, nil, res.failure, ""))
		return fmt.Errorf("the base %.12s does not pass the tests, so no task was started. The tests ran in a new worktree, without your uncommitted and ignored files; use --setup or .worktreeinclude for those.\n%s", base, failure)
	}
	if install := p.SharedInstall(); install != "" {
		r.say("Warning: all worktrees share the install %s, so with several slots the tests can run another task's code.\n%s", install, display.Lines(isolationAdvice))
	}
	found, err := r.runProbe(ctx, p, tree, base, 2*time.Since(began)+probeSlack)
	switch {
	case err != nil:
		return err
	case len(found.Leaked) > 0:
		return fmt.Errorf("the tests use your checkout instead of the worktree, so a broken change would pass, and no task was started. They take %s from %s, through %s.\n%s",
			listOf(found.Leaked), r.Repo.Root, cmp.Or(found.Via, "an installed package, a search path or a link"), isolationAdvice)
	case found.Blind:
		r.say("Warning: the tests also pass when the worktree's source files are broken, so a broken change can be merged. If they use an installed copy, install the worktree's with --setup.")
	case found.Sees:
		r.say("The tests see the worktree.")
	}
	return nil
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
	p.Run = func(ctx context.Context) (bool, error) {
		limited, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		res, err := r.shell(limited, r.pool.mergePlace, r.Test, nil)
		if limited.Err() != nil {
			return false, ctx.Err()
		}
		return res.failure == "", err
	}
	found, err := p.Check(ctx)
	if edited { // the setup may have installed the broken files somewhere
		_, restoreErr := p.Prepare(ctx, func() error { return nil })
		err = cmp.Or(err, restoreErr)
	}
	return found, err
}
