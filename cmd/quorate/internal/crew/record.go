package crew

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client/durable"
)

// The cluster and git change independently: a restore makes a merged task unfinished again, and a completed
// dependency may be on a branch that the target lacks. Git decides, before every phase. A task that cannot
// proceed is suspended, and a run signals it once git agrees.
const (
	proceedSignal = "proceed"
	proceedAnyway = "anyway" // the value with which a person overrides the check

	recheckInterval = 10 * time.Second // between two checks of the suspended tasks
	maxClockSkew    = 24 * time.Hour   // by which a task's commit may seem older than the task
)

// standing is the state of an unfinished task in git. It is zero if the task can proceed.
type standing struct {
	commit, branch string // set if it is already merged
	obstacle       string // why it must wait, and the remedy
}

// reconcile completes a task that is already merged, and suspends one that cannot proceed.
func (j *job) reconcile(ctx context.Context, t *api.Task) error {
	for !j.overridden {
		s, err := j.standingOf(ctx, t, j.State.Into)
		if err == nil && s == (standing{}) {
			s.obstacle, err = j.queueObstacle(ctx)
		}
		if err != nil {
			return err
		}
		if s.commit != "" {
			j.State.Into, j.Branch = s.branch, cmp.Or(j.Branch, repo.Branch(t.TaskID))
			restored := j.Phase != backlog.PhaseMerge && j.Merged == ""
			err := j.merged(ctx, mergeResult{Commit: s.commit})
			if j.result != nil && restored {
				j.result.Cost.Unpriced++ // the cluster has lost the cost of the turns
			}
			return err
		}
		if s.obstacle == "" || j.Phase == backlog.PhaseAsk {
			break
		}
		j.releaseSlot()
		j.Position.Front = false
		j.inFront = false
		j.Blocked = fmt.Sprintf("%s\nTo continue regardless, run `quorate task signal %s %s %s`", s.obstacle, t.TaskID, proceedSignal, proceedAnyway)
		j.note("waits: %s", s.obstacle)
		if err := j.save(ctx); err != nil {
			return err
		}
		value, err := durable.Signal[any](ctx, proceedSignal)
		if err != nil {
			return err
		}
		j.overridden = value == proceedAnyway
	}
	if j.Blocked == "" {
		return nil
	}
	j.Blocked = ""
	return j.save(ctx)
}

// standingOf checks a task against git. into is the target of its last turn, if any.
func (r *runner) standingOf(ctx context.Context, t *api.Task, into string) (s standing, err error) {
	tip, err := r.Repo.ExistingTip(ctx, r.Into)
	if err != nil {
		return s, err
	}
	commit, branch, err := r.findMerge(ctx, t.TaskID, tip, t.CreatedAt.Add(-maxClockSkew))
	switch {
	case err != nil || branch != "":
		return standing{commit: commit, branch: branch}, err
	case commit != "":
		s.obstacle = fmt.Sprintf("it was already merged as %.12s, but that change was not found on any branch; restore the commit, or close the task", commit)
	case into != r.Into: // otherwise the target had the dependencies, and only a person can have dropped one
		s.obstacle, err = r.missingDependency(ctx, t, tip)
	}
	return s, err
}

// findMerge returns the commit with which a task was merged, and a branch that still has its change.
func (r *runner) findMerge(ctx context.Context, task, tip string, since time.Time) (commit, branch string, err error) {
	if commit, err = r.Repo.Find(ctx, task, tip, since); commit == "" || err != nil {
		return "", "", err
	}
	history := r.Repo.History()
	if tip != "" && history.Includes(ctx, tip, task, commit) {
		return commit, r.Into, nil
	}
	return commit, history.Locate(ctx, task, commit, r.Into), nil
}

// mergedEarlier reports whether a result names a task's commit whose change has since moved to another commit or branch.
func (r *runner) mergedEarlier(ctx context.Context, task string, res backlog.Result) bool {
	tip, _ := r.Repo.Tip(ctx, r.Into) // without it, the other branches are still searched
	commit, branch, _ := r.findMerge(ctx, task, tip, time.Time{})
	return commit == res.Commit && branch != ""
}

// missingDependency describes the first dependency whose change tip lacks, or returns "".
func (r *runner) missingDependency(ctx context.Context, t *api.Task, tip string) (string, error) {
	needed, err := r.dependencies(ctx, t, tip)
	if err != nil {
		return "", err
	}
	history := r.Repo.History()
	for _, it := range needed {
		if history.Includes(ctx, tip, it.TaskID, it.Commit) {
			continue
		}
		remedy := fmt.Sprintf("cherry-pick %.12s onto %s", it.Commit, r.Into)
		if branch := history.Locate(ctx, it.TaskID, it.Commit, it.Branch); branch != "" {
			remedy = fmt.Sprintf("merge %s into %s, or run the crew with --into %[1]s", branch, r.Into)
		}
		return fmt.Sprintf("%s does not contain its dependency %q; %s", r.Into, cmp.Or(it.Title, it.TaskID, it.Commit), remedy), nil
	}
	return "", nil
}

// dependencies returns those that have a commit in this repository. A closed task has none.
func (r *runner) dependencies(ctx context.Context, t *api.Task, tip string) (list []backlog.Item, err error) {
	var in board.Input
	if err := json.Unmarshal(t.Input, &in); err != nil {
		return nil, err
	}
	for _, commit := range in.Requires {
		list = append(list, backlog.Item{Commit: commit})
	}
	for _, id := range t.After {
		d, err := r.Client.Task(ctx, id, 0)
		if err != nil && !board.Deleted(err) {
			return nil, err
		}
		it := backlog.ItemOf(&d)
		switch {
		case err != nil || d.Erased || d.Evicted:
			it = backlog.Item{TaskID: id}
			it.Commit, err = r.Repo.Find(ctx, id, tip, time.Time{})
		case d.Action != backlog.Action || it.Status != backlog.Merged:
			continue
		case d.Target == r.Backlog:
			err = r.Repo.Fetch(ctx, repo.Work{Branch: it.Branch, Commit: it.Commit})
		case !r.Repo.Has(ctx, it.Commit): // of another repository
			continue
		}
		if err != nil && !errors.Is(err, repo.ErrMissing) {
			return nil, err
		}
		if it.Commit != "" {
			list = append(list, it)
		}
	}
	return list, nil
}

// revive resumes the tasks whose obstacle is gone, and retries those that failed only because a dependency
// had. It reports whether it changed any. After an error, a later call tries again.
func (r *runner) revive(ctx context.Context, tasks []api.Task) (changed bool) {
	recheck := time.Since(r.rechecked) >= recheckInterval
	if recheck {
		r.rechecked = time.Now()
	}
	states := map[string]string{}
	failed := func(id string) bool {
		if states[id] == "" && recheck {
			t, _ := r.Client.Task(ctx, id, 0)
			states[id] = t.State
		}
		return slices.Contains([]string{"", "failed", "timed_out", "cancelled", "rolled_back"}, states[id])
	}
	for i := range tasks { // a task is newer than its dependencies
		t := &tasks[i]
		states[t.TaskID] = t.State
		switch {
		case t.State == "failed" && cause.DependencyFailed.Matches(t.CauseCode, t.LastError) && !slices.ContainsFunc(t.After, failed):
			if retried, err := r.Client.Retry(ctx, t.TaskID); err == nil {
				r.say("%s  is retried, because its dependency has recovered", t.TaskID)
				states[t.TaskID], changed = retried.State, true
			}
		case t.Suspended && r.obstacleGone(ctx, t, tasks, recheck):
			_, err := r.Client.Signal(ctx, t.TaskID, api.SignalRequest{Name: proceedSignal, Value: json.RawMessage("true"), Key: fmt.Sprint("epoch-", t.Epoch)})
			changed = err == nil || changed
		}
	}
	return changed
}

// obstacleGone reports whether a task that an obstacle has suspended can proceed. It reads git only with recheck.
func (r *runner) obstacleGone(ctx context.Context, t *api.Task, tasks []api.Task, recheck bool) bool {
	state := backlog.StateOf(t)
	if strings.HasPrefix(state.Blocked, behindApproval) {
		unapproved, older := otherConflicts(tasks, state.Position)
		return !unapproved && !older
	}
	if state.Blocked == "" || !recheck {
		return false
	}
	s, err := r.standingOf(ctx, t, state.Into)
	return err == nil && s.obstacle == ""
}

// remember keeps the commits of merged items in this clone. After an error, the next run tries again.
func (r *runner) remember(ctx context.Context, items ...backlog.Item) {
	commits := map[string]string{}
	for _, it := range items {
		if it.Status == backlog.Merged {
			commits[it.TaskID] = it.Commit
		}
	}
	if err := r.Repo.Remember(ctx, commits); err != nil {
		r.say("Cannot record the merged commits: %v", err)
	}
}

// report returns the items that a run prints when it ends.
func (r *runner) report(ctx context.Context, tasks []api.Task) []backlog.Item {
	r.remember(ctx, board.Items(tasks)...)
	tasks = backlog.Recent(tasks)
	if r.Repo.Remote != "" { // the clone's branches lack the merges of other hosts
		return board.Items(tasks)
	}
	return board.OpenRecord(ctx, r.Repo.Root).Items(ctx, tasks)
}
