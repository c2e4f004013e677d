package crew

// A turn in which the model never responded says nothing about its task, so it uses no attempt. The error's
// text is shown, but decides nothing. The agent is paused, and the task moves to another agent or returns to
// the end of the queue. A request that the provider always refuses therefore does not block the other tasks.

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api/backlog"
)

const (
	// The pause of an agent whose model does not respond doubles between these bounds.
	firstOutagePause = 5 * time.Second
	maxOutagePause   = 5 * time.Minute
	// A task needs a person after defaultOutageTimeout without a response in one run. It must also have had
	// minOutageTurns turns, because it may have spent that time in the queue.
	defaultOutageTimeout = 6 * time.Hour
	minOutageTurns       = 4
)

// handleOutage handles a turn or a review in which the model never responded.
func (j *job) handleOutage(ctx context.Context, a *account, agentError string) error {
	if j.Outage.Since.Before(j.started) {
		j.Outage = backlog.Outage{Since: time.Now()}
	}
	j.Outage.Turns++
	reason := a.Name + " got no response from its model: " + firstLine(agentError)
	until := j.pool.pauseForOutage(a, cmp.Or(j.outagePause, firstOutagePause), reason)
	if j.Outage.Turns < minOutageTurns || time.Since(j.Outage.Since) < cmp.Or(j.outageTimeout, defaultOutageTimeout) {
		j.note("%s; it is paused until %s, and no attempt is used", reason, until.Format(time.TimeOnly))
		return j.save(ctx)
	}
	if j.Phase != backlog.PhaseReview {
		j.forgetConversation() // the provider may be refusing its history
	}
	return j.ask(ctx, fmt.Sprintf("%s\nThe task has had no response in %d turns since %s. Correct the cause, and reply to continue.",
		reason, j.Outage.Turns, j.Outage.Since.Local().Format("Mon 15:04")))
}
