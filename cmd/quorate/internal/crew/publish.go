package crew

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api/backlog"
)

// lockPlace locks one of the runner's own worktrees, in which hooks run.
func (r *runner) lockPlace(ctx context.Context, at place) (*repo.Tree, error) {
	tree, err := r.Repo.Lock(ctx, at.dir)
	if err == nil {
		tree.Env = at.environ()
	}
	return tree, err
}

// setUpHooks prepares a worktree if it has hooks, which need the project's tools. If the setup command
// fails, the hooks or the tests report the consequence.
func (r *runner) setUpHooks(ctx context.Context, tree *repo.Tree, at place) (err error) {
	if tree.MayHaveHooks(ctx) {
		_, err = r.setUp(ctx, tree, at, nil)
	}
	return err
}

// rehearse commits and pushes on top of base. It returns a hook's rejection, or "".
func (r *runner) rehearse(ctx context.Context, tree *repo.Tree, at place, base string) (failure string, err error) {
	if err := tree.Checkout(ctx, base, false); err != nil {
		return "", err
	}
	if err := r.setUpHooks(ctx, tree, at); err != nil {
		return "", err
	}
	if err = tree.Rehearse(ctx, base, r.Into); repo.RejectedBy(err) != "" {
		return err.Error(), nil
	}
	return "", err
}

// push sends the task's work to the remote by the repository's rules, which may replace its commit. For a
// change that is about to be merged, it returns a [repo.Rejection] only if the base passes the same rules.
func (j *job) push(ctx context.Context) (branch string, err error) {
	if j.Repo.Remote == "" {
		return j.Branch, nil
	}
	at := j.pool.pushPlace
	tree, err := j.lockPlace(ctx, at)
	if err != nil {
		return "", err
	}
	defer tree.Unlock()
	if err := tree.Checkout(ctx, j.Commit, false); err != nil {
		return "", err
	}
	if j.Phase != backlog.PhaseMerge && len(j.Conflicts) > 0 && tree.MayHaveHooks(ctx) {
		return "", errors.New("its conflicts must be checked before a hook can reformat them")
	}
	if err := j.setUpHooks(ctx, tree, at); err != nil {
		return "", err
	}
	w, err := tree.Publish(ctx, j.change(), repo.Message{Subject: cmp.Or(j.Subject, j.title), Trailers: j.Trailers})
	j.Commit = w.Commit
	if repo.RejectedBy(err) == "" || j.Phase != backlog.PhaseMerge {
		return w.Branch, err
	}
	tip, baseErr := j.Repo.ExistingTip(ctx, j.Config.Into)
	if baseErr != nil {
		return "", baseErr
	}
	failure, baseErr := j.rehearse(ctx, tree, at, tip)
	switch {
	case failure == "":
		return "", cmp.Or(baseErr, err)
	case errors.Is(err, repo.ErrBlocked):
		return "", fmt.Errorf("%w: %s", repo.ErrBlocked, failure)
	}
	return "", fmt.Errorf("%w: even an empty commit is %s", repo.ErrRemote, failure)
}

// unpublished handles the error of a change that could not be pushed for its merge.
func (j *job) unpublished(ctx context.Context, err error) error {
	rejection, ok := errors.AsType[*repo.Rejection](err)
	if !ok {
		return errors.Join(err, j.save(ctx)) // for a replaced commit
	}
	f := j.keepOutput(ctx, j.attempt, rejection.Error(), "")
	return j.repair(ctx, mergeResult{Failure: f.Output, Log: f.Log, Hook: rejection.Hook})
}

// repair sends a change that the tests or a hook have rejected back to its author.
func (j *job) repair(ctx context.Context, res mergeResult) error {
	j.TestFailure = &backlog.TestFailure{Output: res.Failure, Log: res.Log}
	details := describeFailure(j.TestFailure)
	j.attempt.Logf("%s", details)
	if res.Hook == "" {
		return j.sendBack(ctx, "the tests fail", "The tests fail when your change is merged into the target branch, and pass without it. Fix the cause; do not remove or weaken tests.\n"+details)
	}
	return j.sendBack(ctx, "the "+res.Hook+" hook rejects it", "A git hook rejects the commit of your change. Fix the cause; do not change or bypass the hook. "+subjectPrompt+"\n"+details)
}

// noteFlaky replaces the last failure of a merged change by the one that did not repeat, if there was one.
func (j *job) noteFlaky(ctx context.Context, res mergeResult) {
	if j.TestFailure == nil && res.Failure == "" {
		return
	}
	j.TestFailure = nil
	if res.Failure != "" {
		j.TestFailure = &backlog.TestFailure{Output: res.Failure, Log: res.Log, Flaky: true}
		j.note("flaky: it failed and then passed; see %s", res.Log)
	}
	_ = j.save(ctx) // the commit's trailer also records it
}
