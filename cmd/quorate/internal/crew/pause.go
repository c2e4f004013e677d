package crew

// While the target itself fails, no change can be judged. The merge that finds this out keeps the queue
// and tests the target until it passes. It says so in its progress, from which every run of the backlog
// learns to start no turn. The pause therefore ends with that merge, also after a crash.

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client/durable"
)

// maxRetestDelay limits the delay between two tests of a failing target, which doubles each time.
const maxRetestDelay = time.Minute

// awaitBase returns when the target passes the check that a change has failed: the tests, or the hooks. It
// returns the tests' output, and whether it had to wait.
func (r *runner) awaitBase(ctx context.Context, tree *repo.Tree, hooks bool) (passing string, paused bool, err error) {
	a, reason := durable.Current(ctx), ""
	r.say("%s  did not pass; checking %s without it", a.Parent, r.Into)
	defer r.reportPause(ctx, a, "", "")
	for delay := time.Second; ; delay = min(2*delay, maxRetestDelay) {
		tip, err := r.Repo.ExistingTip(ctx, r.Into)
		if err != nil {
			return "", paused, err
		}
		var res commandResult
		if hooks {
			res.failure, err = r.rehearse(ctx, tree, r.pool.mergePlace, tip)
		} else {
			res, err = r.test(ctx, tree, tip, nil)
		}
		if err != nil || res.failure == "" {
			if paused && err == nil {
				r.say("Resuming: %s passes again.", r.Into)
			}
			return res.output, paused, err
		}
		if !paused {
			f := r.keepOutput(ctx, a, res.failure, "")
			reason = fmt.Sprintf("%s fails at %.12s without any task's change; see %s", r.Into, tip, f.Log)
			if r.targetLock != nil && r.targetLock.Held() {
				reason += "; while agents work, --test and --setup can check out the target only with --detach, or with --no-target-lock"
			}
			r.say("Paused until the base passes: %s\n%s", reason, display.Lines(f.Output))
		}
		paused = true
		r.reportPause(ctx, a, "", reason)
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return "", true, context.Cause(ctx)
		case <-r.working.Done():
			return "", true, fmt.Errorf("%w: %s", repo.ErrBlocked, reason)
		}
	}
}

// reportPause sets an attempt's progress to the reason for a pause. An empty reason ends it.
func (r *runner) reportPause(ctx context.Context, a *durable.Attempt, activity, reason string) {
	p := backlog.Progress{Activity: activity, Paused: reason}
	b, _ := json.Marshal(p)                                                                         // has only strings
	_, _ = r.Client.Progress(ctx, a.ID, api.Claim{AgentID: a.AgentID, Epoch: a.Epoch, Progress: b}) // best effort
}

// pauseReason returns why the backlog is paused, or "". An unreachable cluster stops turns in another way.
func (r *runner) pauseReason(ctx context.Context) string {
	page, _ := r.Client.Tasks(ctx, api.TaskFilter{FleetID: r.Fleet, Action: backlog.MergeAction, Target: r.Backlog, States: []string{"assigned", "running"}})
	for i := range page.Tasks {
		var p backlog.Progress
		if json.Unmarshal(page.Tasks[i].Progress, &p) == nil && p.Paused != "" {
			return p.Paused
		}
	}
	return ""
}

// awaitResume returns when the backlog is not paused, or ctx ends. It then reports the given activity.
func (j *job) awaitResume(ctx context.Context, activity string) {
	reason := j.pauseReason(ctx)
	if reason == "" {
		return
	}
	j.note("waits: %s", reason)
	for ; reason != ""; reason = j.pauseReason(ctx) {
		j.reportPause(ctx, j.attempt, activity, reason)
		ctxtime.Sleep(ctx, 2*pollInterval)
	}
	j.reportPause(ctx, j.attempt, activity, "")
}

// showPauses reports the pauses of a task in the merge queue until stop is called.
func (j *job) showPauses(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for ctxtime.Sleep(ctx, 2*pollInterval) {
			j.awaitResume(ctx, "in the merge queue")
		}
	})
	return func() {
		cancel()
		reporter.Wait()
	}
}
