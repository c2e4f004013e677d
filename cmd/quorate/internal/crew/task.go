package crew

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/board"
	"github.com/quorate/quorate/cmd/quorate/internal/crew/repo"
	"github.com/quorate/quorate/cmd/quorate/internal/display"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

const (
	// maxRepairs is how often a change is sent back to its author before the task fails.
	maxRepairs = 3
	// remoteRetry is the delay of a task whose remote cannot be reached.
	remoteRetry = 30 * time.Second
	// maxQuestion limits a question, below the cluster's limit.
	maxQuestion = 12 << 10
)

// job is one attempt at a backlog task.
type job struct {
	*runner
	backlog.State
	attempt *durable.Attempt
	title   string
	request string
	slot    *slot      // nil until a phase needs one
	tree    *repo.Tree // the slot's worktree
	lent    *slot      // the slot that it has released while it waits for another change
	result  *backlog.Result

	inFront  bool      // this attempt has confirmed Position.Front
	rejoinBy time.Time // see rejoinTime

	overridden bool // a person has told the task to proceed despite its standing in git
}

// perform is the handler of a backlog task. It continues from the task's checkpoint.
func (r *runner) perform(ctx context.Context, in board.Input) (*backlog.Result, error) {
	j := &job{runner: r, attempt: durable.Current(ctx), request: in.Prompt}
	defer j.releaseSlot()
	r.agentID.Store(&j.attempt.AgentID)
	t, err := r.Client.Task(ctx, j.attempt.ID, 0)
	if err != nil {
		return nil, client.Release(err, time.Second)
	}
	if j.title = backlog.ItemOf(&t).Title; j.title == "" {
		j.title, _, _ = strings.Cut(strings.TrimSpace(in.Prompt), "\n")
	}
	if strings.TrimSpace(in.Prompt) == "" {
		return nil, client.Permanent(errors.New("the task has no prompt; create it with quorate crew add"))
	}
	if err := j.attempt.Checkpoint(&j.State); err != nil {
		return nil, client.Permanent(fmt.Errorf("the task's checkpoint was not written by a crew: %w", err))
	}
	j.setPause(agentPause{})
	if !j.Position.Since.IsZero() {
		j.rejoinBy = time.Now().Add(rejoinTime)
	}
	for err == nil && j.result == nil {
		err = j.advance(ctx, &t)
		if errors.Is(err, repo.ErrMissing) {
			err = j.lost(ctx)
		}
	}
	if err != nil {
		return nil, j.outcome(ctx, err)
	}
	j.remember(ctx, backlog.Item{TaskID: t.TaskID, Status: backlog.Merged, Commit: j.result.Commit})
	return j.result, nil
}

// advance runs the current phase, unless a person's decision or git's history makes it unnecessary.
func (j *job) advance(ctx context.Context, t *api.Task) error {
	if decided, err := j.decided(ctx); decided {
		return err
	}
	if err := j.reconcile(ctx, t); err != nil || j.result != nil {
		return err
	}
	paid := j.Phase == backlog.PhaseWork || j.Phase == backlog.PhaseReview
	if paid && j.Position.LostRaces > 0 && !j.inFront {
		return j.awaitFront(ctx, j.working) // the checks above are repeated after the wait
	}
	switch j.Phase {
	case "", backlog.PhaseWork:
		return j.work(ctx)
	case backlog.PhaseReview:
		return j.review(ctx)
	case backlog.PhaseMerge:
		return j.awaitMerge(ctx)
	case backlog.PhaseAsk:
		return j.awaitAnswer(ctx)
	}
	return client.Permanent(fmt.Errorf("the task is in the phase %q of a newer release; upgrade quorate", j.Phase))
}

// outcome decides what an error means for the task. Only a fault of the task itself uses an attempt.
func (j *job) outcome(ctx context.Context, err error) error {
	marks := client.Failure(err, nil)
	switch {
	case ctx.Err() != nil:
		if cause := context.Cause(ctx); !errors.Is(err, client.ErrSuspended) && !errors.Is(cause, client.ErrSuspended) {
			j.note("stopped: %v", cause)
		}
		return err
	case marks.NoRetry:
		j.note("failed: %s", display.Short(err.Error(), 300))
		j.leaveQueue()
		_ = j.save(ctx) // the failure matters more
		j.saveFailure(ctx, err)
		return err
	case errors.Is(err, repo.ErrRemote):
		j.note("waits: %s", display.Short(err.Error(), 300))
		return client.Release(err, remoteRetry)
	case errors.Is(err, repo.ErrBlocked):
		j.abort(err)
		return client.Release(err, 0)
	case errors.Is(err, errNoAgent):
		j.setPause(j.pool.shortestPause())
		if !j.State.Until.IsZero() {
			err = fmt.Errorf("every agent is paused until %s: %s", j.State.Until.Format(time.RFC3339), cmp.Or(j.WaitReason, "usage limit"))
		}
		return errors.Join(client.Release(err, 0), j.save(ctx))
	case marks.Verdict == api.VerdictRelease:
		return err
	case j.working.Err() != nil:
		return client.Release(err, 0)
	}
	j.note("%v", err)
	j.saveFailure(ctx, err)
	return err
}

// setPause records the pause for which the task waits, for the report.
func (j *job) setPause(p agentPause) {
	j.State.Until = p.until
	j.WaitReason = p.outage
}

// saveFailure saves err as a step if the task has gone past a failed one, such as a gate's refusal. The cluster would
// otherwise blame that step and demand a choice for a retry, although a job always continues from its checkpoint.
func (j *job) saveFailure(ctx context.Context, err error) {
	failed := func(s api.Step) bool { return s.State == api.StepFailed && s.Kind != api.StepQuestion }
	steps, _ := j.Client.AllSteps(ctx, j.attempt.ID) // without the step, a retry needs --force
	if slices.ContainsFunc(steps, failed) && !failed(steps[len(steps)-1]) {
		_, _ = durable.Do(ctx, fmt.Sprint("failure-", j.attempt.Epoch), func(context.Context) (any, error) {
			return nil, client.Permanent(err)
		})
	}
}

// note prints a line about the task, and adds it to the task's log.
func (j *job) note(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	j.attempt.Logf("crew: %s", line)
	j.say("%s  %s: %s", j.attempt.ID, display.Short(j.title, 40), line)
}

// save stores the checkpoint. A cancellation or a crash can make any checkpoint the one that a person
// accepts, so each has the diff until the task has a result.
func (j *job) save(ctx context.Context) error {
	if j.result == nil {
		j.attachDiff(ctx)
	}
	return j.attempt.Save(ctx, j.State)
}

// enter saves the start of a phase.
func (j *job) enter(ctx context.Context, phase string) error {
	j.Phase, j.Question, j.QuestionStep = phase, "", ""
	j.Round++
	return j.save(ctx)
}

func (j *job) change() repo.Work {
	return repo.Work{Task: j.attempt.ID, Branch: j.Branch, Commit: j.Commit, Base: j.Base}
}

// takeSlot makes sure that the job holds a slot whose agent can work, preferably that of its conversation.
func (j *job) takeSlot(ctx context.Context) (err error) {
	if j.slot != nil && j.pool.canWork(j.slot.account) {
		return nil
	}
	j.releaseSlot()
	own := ""
	if j.Conversation != "" || j.Approval != "" {
		own = j.Slot
	}
	if j.slot, err = j.pool.acquire(ctx, own); err == nil {
		j.tree, err = j.Repo.Lock(ctx, j.slot.dir)
	}
	return err
}

func (j *job) releaseSlot() {
	if j.tree != nil {
		j.tree.Unlock()
	}
	if j.slot != nil {
		j.pool.release(j.slot)
	}
	if j.lent != nil {
		j.pool.change(func() { j.lent.lenders-- })
	}
	j.slot, j.tree, j.lent = nil, nil, nil
}

// lendSlot releases the job's slot while the job waits for another change.
func (j *job) lendSlot() {
	if s := j.slot; s != nil {
		j.pool.change(func() { s.lenders++ })
		j.releaseSlot()
		j.lent = s
	}
}

// sendBack returns the change to its author. After maxRepairs, it fails the task; a retry then starts
// with the same feedback.
func (j *job) sendBack(ctx context.Context, reason, feedback string) error {
	if j.Accepted {
		return j.ask(ctx, "The accepted change was not merged: "+reason+". A reply sends this to the agent:\n"+tail(feedback, maxQuestion*3/4))
	}
	j.Feedback = text.Redact(feedback)
	if j.Position.LostRaces == 0 { // otherwise it would pay for its conflict again
		j.leaveQueue()
	}
	j.Repairs++
	if j.Repairs <= maxRepairs {
		j.note("sent back: %s", reason)
		return j.enter(ctx, backlog.PhaseWork)
	}
	j.Repairs = 0
	if err := j.enter(ctx, backlog.PhaseWork); err != nil {
		return err
	}
	_, details, _ := strings.Cut(j.Feedback, "\n")
	if details = strings.TrimSpace(details); strings.Contains(reason, details) {
		details = ""
	}
	return client.Permanent(errors.New(strings.TrimSpace(fmt.Sprintf("%s, after %d attempts\n%s", reason, maxRepairs+1, excerpt(details, "", 1500)))))
}

// tail returns the last n bytes of s, or fewer, as valid UTF-8.
func tail(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return "…" + strings.ToValidUTF8(s[len(s)-n:], "")
}
