package crew

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/ctxtime"
	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

const (
	// mergeLease bounds how long a killed runner's merge blocks the queue.
	mergeLease   = 20 * time.Second
	mergeRetries = 20
	// approvalCheck is how long a task waits for its merge before it looks whether a rule holds that back.
	approvalCheck = time.Second
	// maxMergeWait is the deadline that keeps a waiting task from being suspended.
	maxMergeWait = 30 * 24 * time.Hour
)

// mergeRequest is the input of a merge.
type mergeRequest struct {
	repo.Work
	Title string `json:"title"`
	Into  string `json:"into"`
	Key   string `json:"key,omitempty"` // the task's idempotency key

	Body     string   `json:"body,omitempty"` // of the commit message
	Trailers []string `json:"trailers,omitempty"`
}

// itemKey matches the keys that quorate crew add generates.
var itemKey = lazyregexp.New(`^crew:[!-~]+$`)

// trailers lets quorate crew add recognize a merged item after the cluster has deleted its task.
func (in *mergeRequest) trailers() []string {
	if !itemKey().MatchString(in.Key) {
		return nil
	}
	return []string{board.KeyTrailer + ": " + in.Key}
}

// mergeResult is the outcome of a merge. It is zero if the work would not change the target.
type mergeResult struct {
	Commit    string   `json:"commit,omitempty"` // set if the work was merged
	Conflicts []string `json:"conflicts,omitempty"`
	Failure   string   `json:"failure,omitempty"` // of the tests or a hook; with Commit, it did not repeat
	Hook      string   `json:"hook,omitempty"`    // that failed
	Log       string   `json:"log,omitempty"`     // where the whole output is
	Missing   bool     `json:"missing,omitempty"` // the work or the target is not in the merging clone
	Held      bool     `json:"held,omitempty"`    // the change must first pass the inspection and the gates
}

var errApproval = errors.New("the merge awaits approval")

// awaitMerge queues the change for the target branch, and acts on the outcome. The task keeps its slot
// meanwhile, so that a conflict goes straight back to its conversation.
func (j *job) awaitMerge(ctx context.Context) error {
	waiting, stop := within(ctx, j.alive)
	defer stop(nil)
	if admitted, err := j.admit(waiting); !admitted {
		return err
	}
	if j.Store != j.Repo.Store {
		if err := j.publish(waiting); err != nil {
			return j.unpublished(ctx, err)
		}
		return j.save(ctx) // the phase starts again with the published commit
	}
	if passed, err := j.passGates(waiting); !passed {
		return err
	}
	approval := make(chan string, 1)
	if j.Question == "" { // otherwise it awaits approval, and is suspended
		if err := j.awaitFront(ctx, j.alive); err != nil {
			return err
		}
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(waiting, maxMergeWait)
		defer cancel()
		defer time.AfterFunc(approvalCheck, func() { j.findApproval(waiting, approval, stop) }).Stop()
		j.progress(ctx, j.Agent, "in the merge queue")
		defer j.showPauses(waiting)()
	}
	in := j.mergeRequest()
	res, err := durable.Call(waiting, fmt.Sprintf("merge-%d", j.Round), j.merge, in,
		durable.Spec(func(s *api.TaskSpec) {
			s.Description = "Merge into " + in.Into + ": " + j.title
			s.Context = []byte(inspected)
		}))
	if failed, ok := errors.AsType[*durable.StepError](err); ok {
		res.Commit, _ = j.commitOf(ctx, in.Into, in.Base, in.Task) // a retry looks again
		if res.Commit != "" || failed.Code == "failed" && j.storedResult(ctx, failed.TaskID, &res) {
			return j.merged(ctx, res)
		}
		_ = j.enter(ctx, backlog.PhaseMerge) // gives a retry a new merge; it is rejected if the task was cancelled
		return client.Permanent(fmt.Errorf("the merge did not finish (%s): %s", failed.Code, failed.Message))
	}
	if errors.Is(err, errApproval) {
		j.Question = "the merge needs approval; run `quorate task approve " + <-approval + "`"
		j.note("%s", j.Question)
		j.Position.Front = false
		return errors.Join(client.Release(errApproval, 0), j.save(ctx))
	}
	if err != nil {
		return err
	}
	return j.merged(ctx, res)
}

// findApproval stops the wait if the task's merge awaits approval, and sends the merge's ID first.
func (j *job) findApproval(ctx context.Context, id chan<- string, stop context.CancelCauseFunc) {
	for ctx.Err() == nil {
		page, err := j.Client.Tasks(ctx, api.TaskFilter{FleetID: j.attempt.Fleet, ParentTaskID: j.attempt.ID, States: []string{"awaiting_approval", "ready", "assigned", "running"}})
		if err == nil && len(page.Tasks) > 0 {
			if t := &page.Tasks[0]; t.State == "awaiting_approval" {
				id <- t.TaskID
				stop(errApproval)
			}
			return
		}
		ctxtime.Sleep(ctx, approvalCheck) // the child may not exist yet
	}
}

// merged acts on the outcome of a merge.
func (j *job) merged(ctx context.Context, res mergeResult) error {
	switch {
	case res.Commit != "":
		j.noteFlaky(ctx, res)
		j.note("merged into %s as %.12s, cost %s", j.State.Into, res.Commit, j.Cost)
		if err := j.Repo.Delete(ctx, j.change()); err != nil {
			j.attempt.Logf("crew: the branch %s was not deleted: %v", j.Branch, err)
		}
		return j.complete(ctx, res.Commit)
	case res.Held:
		return j.enter(ctx, backlog.PhaseMerge)
	case res.Missing && j.State.Into != j.Config.Into:
		j.State.Into = j.Config.Into
		return j.enter(ctx, backlog.PhaseMerge)
	case res.Missing:
		return repo.ErrMissing
	case len(res.Conflicts) > 0:
		return j.resolve(ctx, res.Conflicts)
	case res.Failure != "":
		return j.repair(ctx, res)
	}
	return j.ask(ctx, "The target branch already has all of this task's changes, so there is nothing to merge. The agent's last message: "+j.Summary)
}
