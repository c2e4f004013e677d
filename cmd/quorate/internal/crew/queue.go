package crew

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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
	}
	return res, err
}

// testAndMove merges the work onto the target's tip, tests that commit, and moves the target to it.
func (r *runner) testAndMove(ctx context.Context, in mergeRequest) (res mergeResult, err error) {
	tree, err := r.Repo.Lock(ctx, r.pool.mergePlace.dir)
	if err != nil {
		return res, err
	}
	defer tree.Unlock()
	for a := durable.Current(ctx); ; {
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
		// A run merges only into the target whose base it has tested and whose name it has printed.
		if err = r.Repo.Fetch(ctx, in.Work); in.Into != r.Into || errors.Is(err, repo.ErrMissing) {
			return mergeResult{Missing: true}, nil
		} else if err != nil {
			return res, err
		}
		commit, conflicts, err := tree.Squash(ctx, in.Work, tip, in.Title, in.trailers()...)
		if commit == "" {
			return mergeResult{Conflicts: conflicts}, err
		}
		r.say("%s  testing %.12s", in.Task, commit)
		if failure, err := r.test(ctx, tree, a); err != nil {
			return res, err
		} else if failure != "" {
			return mergeResult{Failure: failure}, r.checkTip(ctx, tree, tip)
		}
		// A task that was cancelled during the tests must not be merged.
		if _, err := r.Client.Renew(ctx, a.ID, api.Claim{AgentID: a.AgentID, Epoch: a.Epoch}); err != nil {
			return res, err
		}
		if moved, err := r.Repo.Move(ctx, in.Into, tip, commit); moved || err != nil {
			if moved && ctx.Err() != nil {
				r.say("%s  reached %s as %.12s while its merge was stopped", in.Task, in.Into, commit)
			}
			return mergeResult{Commit: commit}, err
		}
	}
}

// checkTip stops the run if an external update has left the target at a commit that fails the tests. Every
// task would otherwise be blamed for it.
func (r *runner) checkTip(ctx context.Context, tree *repo.Tree, tip string) error {
	if tip == r.green || r.Repo.FromCrew(ctx, tip) {
		return nil
	}
	if err := tree.Checkout(ctx, tip, true); err != nil {
		return err
	}
	failure, err := r.test(ctx, tree, nil)
	if failure != "" {
		return fmt.Errorf("%w: %s was updated outside the crew to %.12s, which fails the tests; fix or reset the branch, and start the run again.\n%s", repo.ErrBlocked, r.Into, tip, failure)
	}
	if err == nil {
		r.green = tip
	}
	return err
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
	if json.Unmarshal(durable.Current(ctx).Context, &about) != nil || about.Result.Commit == "" || !r.Repo.ValidBranch(ctx, about.Result.Into) {
		return verdict{Reason: "the result names no merged commit; only quorate crew run completes this task"}, nil
	}
	commit, err := r.commitOf(ctx, about.Result.Into, about.Result.Commit+"^", about.Task)
	if err != nil || commit == about.Result.Commit {
		notify(r.changed)
		return verdict{Passed: true}, err
	}
	return verdict{Reason: "the task's commit is not on " + about.Result.Into}, nil
}
