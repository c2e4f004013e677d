package crew

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// land is the handler of a merge. It is idempotent, because it first looks for the task's commit on the
// target, and moves that only by compare-and-swap. As an exactly_once task, it would gain nothing and
// need a person's approval.
func (r *runner) land(ctx context.Context, in mergeRequest) (res mergeResult, err error) {
	a := durable.Current(ctx)
	if in.Task != a.Parent {
		return res, client.Permanent(errors.New("only a crew's task can request its merge"))
	}
	running, stop := within(ctx, r.alive)
	defer stop(nil)
	select {
	case r.merging <- struct{}{}:
		defer func() { <-r.merging }()
		// The reservation only saves hosts from testing against a tip that is about to move.
		err = a.Reserve(running, api.NewReservation{Name: backlog.MergeAction + ":" + r.Backlog, Reason: "merging into " + in.Into}, func(api.Reservation) (err error) {
			res, err = r.testAndMove(running, in)
			return err
		})
	case <-running.Done():
		err = context.Cause(running)
	}
	switch {
	case err == nil:
		return res, nil
	case errors.Is(err, repo.ErrBlocked):
		r.abort(err)
		err = client.Release(err, 0)
	case errors.Is(err, repo.ErrRemote):
		r.say("%s  cannot be merged now: %s", in.Task, display.Short(err.Error(), 300))
		err = client.Release(err, remoteRetry)
	case r.alive.Err() != nil:
		err = client.Release(err, time.Second)
	case ctx.Err() == nil && !errors.Is(err, client.ErrSuspended):
		r.say("%s  cannot be merged: %s", in.Task, display.Short(err.Error(), 1000))
	}
	return res, err
}

// maxPauses is how often one merge may find the base failing. Beyond that, the change's own tests are the
// likely cause, as when they crash a shared database.
const maxPauses = 3

// testAndMove merges the work onto the target's tip, tests that commit, and moves the target to it. A
// change is at fault only if it fails both before and after the base passes, which no single outage explains.
func (r *runner) testAndMove(ctx context.Context, in mergeRequest) (res mergeResult, err error) {
	tree, err := r.lockPlace(ctx, r.pool.mergePlace)
	if err != nil {
		return res, err
	}
	defer tree.Unlock()
	var failedAt, failure string // the tip and the output of a failure that awaits confirmation
	var passing string           // the base's output
	checked := ""                // the tip that has passed since that failure
	for pauses := 0; ; {
		tip, err := r.Repo.Tip(ctx, in.Into)
		if err != nil {
			return res, err
		}
		if tip == "" && in.Into == r.Into {
			return res, fmt.Errorf("%w: %s was deleted; start the run again to create it", repo.ErrBlocked, in.Into)
		}
		if tip != "" {
			if res.Commit, err = r.Repo.Merged(ctx, tip, in.Base, in.Task); res.Commit != "" || err != nil {
				return res, err
			}
		}
		if commit, branch, err := r.findMerge(ctx, in.Task, tip, time.Now()); branch != "" || err != nil { // a restored merge
			return mergeResult{Commit: commit}, err
		}
		// A run merges only into the target whose base it has tested and whose name it has printed.
		if err = r.Repo.Fetch(ctx, in.Work); in.Into != r.Into || errors.Is(err, repo.ErrMissing) {
			return mergeResult{Missing: true}, nil
		} else if err != nil {
			return res, err
		}
		again := failedAt == tip
		res, err = r.tryMerge(ctx, tree, in, tip, again)
		switch {
		case errors.Is(err, errTargetMoved):
			continue
		case err != nil:
			return res, err
		case again && res.Commit != "", checked == tip && res.Failure != "":
			f := r.keepOutput(ctx, durable.Current(ctx), cmp.Or(res.Failure, failure), passing)
			res.Failure, res.Log = f.Output, f.Log
			return res, nil
		case res.Failure == "":
			return res, nil
		}
		failedAt, failure = tip, res.Failure
		if !again && res.Hook == "" {
			r.say("%s  failed the tests; testing it again", in.Task)
			continue
		}
		var paused bool
		if passing, paused, err = r.awaitBase(ctx, tree, res.Hook != ""); err != nil {
			return mergeResult{}, err
		}
		if paused && pauses < maxPauses {
			pauses++
			failedAt = ""
		} else {
			checked = tip
		}
	}
}

var errTargetMoved = errors.New("the target has moved")

// flakyTrailer marks a commit that passed only after it had failed.
const flakyTrailer = "Quorate-Flaky: failed, then passed"

// tryMerge commits the work on top of tip, tests what the hooks have made of it, and moves the target. A
// failure in the result is the whole output.
func (r *runner) tryMerge(ctx context.Context, tree *repo.Tree, in mergeRequest, tip string, again bool) (mergeResult, error) {
	draft, conflicts, err := tree.Squash(ctx, in.Work, tip)
	if draft == "" {
		return mergeResult{Conflicts: conflicts}, err
	}
	if err := r.setUpHooks(ctx, tree, r.pool.mergePlace); err != nil {
		return mergeResult{}, err
	}
	m := repo.Message{Subject: in.Title, Body: in.Body, Trailers: slices.Concat(in.Trailers, []string{repo.TaskTrailer(in.Task)}, in.trailers())}
	if again {
		m.Trailers = append(m.Trailers, flakyTrailer)
	}
	commit, err := tree.Commit(ctx, m, tip)
	if err != nil {
		return hookFailure(err)
	}
	if changed, err := r.Repo.Diff(ctx, repo.Work{Commit: commit, Base: tip}, "--name-only"); changed == "" {
		return mergeResult{}, err // a formatter has undone the change
	}
	a := durable.Current(ctx)
	r.say("%s  testing %.12s", in.Task, commit)
	if res, err := r.test(ctx, tree, commit, a); err != nil || res.failure != "" {
		return mergeResult{Failure: res.failure}, err
	}
	// A task that was cancelled during the tests must not be merged.
	if _, err := r.Client.Renew(ctx, a.ID, api.Claim{AgentID: a.AgentID, Epoch: a.Epoch}); err != nil {
		return mergeResult{}, err
	}
	if moved, err := r.moveTarget(ctx, tree, tip, commit); !moved {
		return hookFailure(cmp.Or(err, errTargetMoved))
	}
	if ctx.Err() != nil {
		r.say("%s  reached %s as %.12s while its merge was stopped", in.Task, in.Into, commit)
	}
	return mergeResult{Commit: commit}, nil
}

// hookFailure turns a local hook's rejection into a result. The remote has already accepted the same
// change on the task's branch, so its rejection is about the target.
func hookFailure(err error) (mergeResult, error) {
	if hook := repo.RejectedBy(err); hook != "" && hook != repo.PreReceive {
		return mergeResult{Failure: err.Error(), Hook: hook}, nil
	}
	return mergeResult{}, err
}

// commitOf returns the task's commit on the target branch, or "".
func (r *runner) commitOf(ctx context.Context, into, base, task string) (string, error) {
	tip, err := r.Repo.Tip(ctx, into)
	if errors.Is(err, repo.ErrRemote) {
		return "", client.Release(err, remoteRetry)
	} else if err != nil || tip == "" {
		return "", err
	}
	return r.Repo.Merged(ctx, tip, base, task)
}

// verdict is the result of a gate's check.
type verdict struct {
	Passed bool   `json:"passed"`
	Reason string `json:"reason,omitempty"`
}

// check is the gate of a backlog task: the result must name the task's commit on the target branch.
func (r *runner) check(ctx context.Context, _ json.RawMessage) (verdict, error) {
	var about struct {
		Task   string         `json:"check"`
		Result backlog.Result `json:"result"`
	}
	err := json.Unmarshal(durable.Current(ctx).Context, &about)
	if err == nil && about.Result.ClosedBy != "" {
		return r.checkClosed(ctx, about.Task, about.Result)
	}
	if err != nil || about.Result.Commit == "" || !r.Repo.ValidBranch(ctx, about.Result.Into) {
		return verdict{Reason: "the result names no merged commit; only quorate crew run completes this task"}, nil
	}
	commit, err := r.commitOf(ctx, about.Result.Into, about.Result.Commit+"^", about.Task)
	if err != nil || commit == about.Result.Commit || r.mergedEarlier(ctx, about.Task, about.Result) {
		notify(r.changed)
		return verdict{Passed: true}, err
	}
	return verdict{Reason: "the task's commit is not on " + about.Result.Into}, nil
}
