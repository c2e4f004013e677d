package crew

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// defaultTarget returns today's branch, unless the unfinished tasks belong to an earlier run whose
// branch the user has not merged yet. A run that restarts after midnight thus keeps its target.
func (r *runner) defaultTarget(ctx context.Context, tasks []api.Task) string {
	into := repo.DatedPrefix + time.Now().Format(time.DateOnly)
	oldest := slices.IndexFunc(tasks, func(t api.Task) bool { return !finished(&t) })
	if oldest < 0 {
		return into
	}
	last, newest := "", tasks[oldest].CreatedAt
	for i := range tasks {
		if s := backlog.StateOf(&tasks[i]); strings.HasPrefix(s.Into, repo.DatedPrefix) && tasks[i].UpdatedAt.After(newest) {
			last, newest = s.Into, tasks[i].UpdatedAt
		}
	}
	if last == "" {
		return into
	}
	tip, _ := r.Repo.Tip(ctx, last) // the caller meets the same error
	if tip == "" || r.Repo.FromCrew(ctx, tip) && r.Repo.History().Absorbed(ctx, "HEAD", tip) {
		return into
	}
	return last
}

// chooseBase returns the target's tip, which is empty for a new target, and the commit on which the run
// starts. That is HEAD if the user has merged the target.
func (r *runner) chooseBase(ctx context.Context) (tip, base string, err error) {
	tip, err = r.Repo.Tip(ctx, r.Into)
	base = tip
	if err == nil && tip == "" {
		base, err = r.Repo.StartPoint(ctx, r.Into)
	}
	if err != nil {
		return "", "", err
	}
	head, behind, err := r.Repo.Behind(ctx, base)
	if err != nil || behind == 0 {
		return tip, base, err
	}
	if r.Repo.CanAdvance(ctx, r.Into, base, head) {
		r.say("%s was merged, and advances from %.12s to HEAD.", r.Into, base)
		return tip, head, nil
	}
	r.say("%s", behindAdvice(r.Into, behind))
	return tip, base, nil
}

func behindAdvice(target string, commits int) string {
	return fmt.Sprintf("%s is %d commit(s) behind HEAD, which the agents will not see. Merge HEAD into it, or choose a new target with --into.", target, commits)
}

// turnBase returns the target's tip for a turn. Until a task has changes, the target advances to the user's
// new commits as in chooseBase, or the task gets a warning. A run follows only the branch on which it started.
func (j *job) turnBase(ctx context.Context) (string, error) {
	into := j.Config.Into
	for {
		tip, err := j.Repo.ExistingTip(ctx, into)
		if err != nil || j.Commit != "" && j.Commit != j.Base {
			return tip, err
		}
		head, behind, err := j.Repo.Behind(ctx, tip)
		if err != nil || behind == 0 {
			return tip, err
		}
		reason := "check that the change fits them"
		if j.Repo.CurrentBranch(ctx) == j.followed && j.Repo.CanAdvance(ctx, into, tip, head) {
			rejected, err := j.advanceTarget(ctx, tip, head)
			if err != nil {
				return "", err
			}
			if !rejected {
				continue
			}
			reason = "HEAD fails the tests or cannot be pushed; see quorate task logs " + j.attempt.ID
		}
		j.warn("the agent did not see your latest commits, because %s was %d commit(s) behind HEAD (%.12s); %s", into, behind, head, reason)
		return tip, nil
	}
}

// advanceTarget tests head, and moves the target to it unless the target has left tip.
func (j *job) advanceTarget(ctx context.Context, tip, head string) (rejected bool, err error) {
	select {
	case j.merging <- struct{}{}:
		defer func() { <-j.merging }()
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	into := j.Config.Into
	if now, err := j.Repo.ExistingTip(ctx, into); now != tip {
		return false, err
	}
	tree, err := j.lockPlace(ctx, j.pool.mergePlace)
	if err != nil {
		return false, err
	}
	defer tree.Unlock()
	j.note("testing your new commit %.12s", head)
	if res, err := j.test(ctx, tree, head, j.attempt); err != nil || res.failure != "" {
		return true, err
	}
	moved, err := j.moveTarget(ctx, tree, tip, head)
	if repo.RejectedBy(err) != "" {
		j.note("%s cannot advance: %v", into, err)
		return true, nil
	}
	if moved {
		j.say("%s advances from %.12s to HEAD.", into, tip)
	}
	return false, err
}

// StaleTarget returns a warning if the backlog has an active run whose target cannot advance to the commits
// of the checkout that contains dir. It returns "" otherwise, and if it cannot tell.
func StaleTarget(ctx context.Context, c *client.Client, fleet, name, dir string) string {
	runs, err := c.Agents(ctx, api.AgentFilter{Action: backlog.MergeAction, Target: name, FleetID: fleet, State: "healthy", Limit: api.MaxPage})
	if err != nil || len(runs.Agents) == 0 {
		return ""
	}
	clone, err := repo.Open(ctx, dir, "")
	if err != nil {
		return ""
	}
	for i := range runs.Agents {
		into, tip := clone.KnownTarget(ctx, runs.Agents[i].Version)
		if tip == "" {
			continue
		}
		if head, behind, _ := clone.Behind(ctx, tip); behind > 0 && !clone.CanAdvance(ctx, into, tip, head) {
			if merge := clone.History().MergeCommand(ctx, into, tip); merge != "" {
				return fmt.Sprintf("%s is %d commit(s) behind HEAD, which the agents will not see. Tasks that start after `%s` get them.", into, behind, merge)
			}
			return behindAdvice(into, behind)
		}
	}
	return ""
}
