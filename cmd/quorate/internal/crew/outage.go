package crew

// A turn's error is the fault of its task or of the agent's provider. A task that always fails must fail soon,
// because its turns cost money, but an outage must not fail the backlog. The error's text decides nothing.
//
//   - An outage is certain if the model never responded, or if the agent reports one that spares no task; see
//     outageEvidence. It may last for defaultOutageTimeout.
//   - An outage is suspected if any other model request has failed, or a second task has an error. It may last for
//     maxSuspectedPauses since the agent last finished a turn, because tasks that always fail look the same.
//   - Any other error uses an attempt.
//
// In an outage, no attempt is used. The agent is paused, and the task moves to another agent or returns to the
// end of the queue. A request that the provider always refuses therefore does not block the other tasks.
//
// Another task's finished turn alone uses no attempt: an overloaded provider answers some requests. Nor
// can an attempt depend on such a turn, because the last task of a backlog would then never fail.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/driver"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

const (
	// The pause of an agent in an outage doubles between these bounds.
	firstOutagePause = 5 * time.Second
	maxOutagePause   = 5 * time.Minute
	// A task needs a person after defaultOutageTimeout of an outage in one run. It must also have had
	// minOutageTurns turns, because it may have spent that time in the queue.
	defaultOutageTimeout = 6 * time.Hour
	minOutageTurns       = 4
	// maxSuspectedPauses limits a suspected outage. These pauses add up to 75 seconds.
	maxSuspectedPauses = 4
	// outageTasks is the number of tasks whose failed model requests extend a suspected outage by one pause.
	outageTasks = 3
)

// errorAction says how a task continues after an error.
type errorAction int

const (
	retryNow         errorAction = iota // uses an attempt
	retryAfterOthers                    // uses an attempt; with one slot, only the next task can reveal an outage
	waitForProvider
)

// errorStreak holds an agent's errors since it last finished a turn.
type errorStreak struct {
	causes  map[string]driver.Cause // of each task's last error
	pauses  int                     // for a suspected outage
	resumed time.Time               // the end of the pause before the last counted one, so that parallel errors count once
}

// add records a task's error. pausedUntil is the end of the agent's current or last pause.
func (s *errorStreak) add(task string, out driver.Outcome, now, pausedUntil time.Time) errorAction {
	if out.NoResponse || out.Cause == driver.Unavailable {
		return waitForProvider
	}
	if s.causes == nil {
		s.causes = map[string]driver.Cause{}
	}
	_, repeated := s.causes[task]
	s.causes[task] = out.Cause
	requestFailed := out.Cause == driver.RequestFailed
	limit := maxSuspectedPauses
	if requestFailed && s.failedRequests() >= outageTasks {
		limit++
	}
	if requestFailed || len(s.causes) > 1 {
		startsPause := !now.Before(pausedUntil) && !pausedUntil.Equal(s.resumed)
		if s.pauses == 0 || startsPause {
			s.pauses++
			s.resumed = pausedUntil
		}
		if s.pauses <= limit {
			return waitForProvider
		}
	}
	if repeated {
		return retryAfterOthers
	}
	return retryNow
}

func (s *errorStreak) failedRequests() (tasks int) {
	for _, cause := range s.causes {
		if cause == driver.RequestFailed {
			tasks++
		}
	}
	return tasks
}

// outageEvidence tells an outage from server errors that particular tasks cause. Those tasks keep failing while
// another finishes without any error. In an outage, further tasks fail, or a task that has failed recovers.
type outageEvidence struct {
	failing map[string]time.Time // by task, the start of the first of its consecutive turns in an outage
	healthy time.Time            // the end of the last finished turn; zero if its task had been failing
}

// add records a turn, and returns its cause. Unavailable becomes RequestFailed if other tasks are unaffected.
func (e *outageEvidence) add(task string, out driver.Outcome, start, end time.Time) driver.Cause {
	_, wasFailing := e.failing[task]
	if out.Status == driver.Finished {
		e.healthy = end
		if wasFailing {
			e.healthy = time.Time{}
		}
	}
	reported := out.NoResponse || out.Cause == driver.Unavailable
	if out.Status != driver.Failed || !reported {
		delete(e.failing, task)
		return out.Cause
	}
	if e.failing == nil {
		e.failing = map[string]time.Time{}
	}
	if !wasFailing {
		e.failing[task] = start
	}
	for _, since := range e.failing {
		if !since.Before(e.healthy) {
			return out.Cause
		}
	}
	return driver.RequestFailed
}

// handleError handles an author's turn that ended with an error.
func (j *job) handleError(ctx context.Context, a *account, out driver.Outcome) error {
	feedback := interruptedPrompt(j.Feedback, reasonOf(out))
	action := j.pool.failed(a, j.attempt.ID, out)
	if action == waitForProvider {
		if !out.NoResponse {
			j.Feedback = feedback
		}
		return j.handleOutage(ctx, a, out)
	}
	j.Outage = backlog.Outage{}
	reason := describeError(a, out)
	if err := j.sendBack(ctx, reason, feedback); err != nil {
		j.pool.forgetErrors(a, j.attempt.ID)
		return err
	}
	if action == retryAfterOthers {
		return client.Release(errors.New(reason), 0)
	}
	return nil
}

// describeError returns one line about a failed turn, for the report.
func describeError(a *account, out driver.Outcome) string {
	if out.NoResponse {
		return a.Name + " got no response from its model: " + firstLine(reasonOf(out))
	}
	return "the turn of " + a.Name + " ended with an error: " + firstLine(reasonOf(out))
}

// handleOutage handles a turn or a review that failed in an outage.
func (j *job) handleOutage(ctx context.Context, a *account, out driver.Outcome) error {
	if j.Outage.Since.Before(j.started) {
		j.Outage = backlog.Outage{Since: time.Now()}
	}
	j.Outage.Turns++
	reason := describeError(a, out)
	until := j.pool.pauseForOutage(a, cmp.Or(j.outagePause, firstOutagePause), reason)
	if j.Outage.Turns < minOutageTurns || time.Since(j.Outage.Since) < cmp.Or(j.outageTimeout, defaultOutageTimeout) {
		j.note("%s; it is paused until %s, and no attempt is used", reason, until.Format(time.TimeOnly))
		return j.save(ctx)
	}
	if j.Phase != backlog.PhaseReview {
		j.forgetConversation() // the provider may be refusing its history
	}
	return j.ask(ctx, fmt.Sprintf("%s\nThe task has had %d failed turns since %s. Correct the cause, and reply to continue.",
		reason, j.Outage.Turns, j.Outage.Since.Local().Format("Mon 15:04")))
}
