package delivery

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
)

// retryDeadLetter drives a task on that has used all its retries. After a manual retry, it must use exactly as many
// again, which the job's model checks. Only then can a repetition of that request show whether it has a second effect.
func (l *Load) retryDeadLetter(ctx context.Context, j *job, id string) {
	var retried, repeated api.Task
	node, err := sendAnywhere(ctx, l.admin, retrier(id, &retried))
	open := ctx.Err() == nil && j.with(func() {
		j.note(time.Now(), "a manual retry returns the state %q, %v", retried.State, err)
		j.premises = slices.DeleteFunc(j.premises, func(p premise) bool { return p == taskEnded })
		if err != nil {
			j.violation(ruleDeadLetter, "cannot be retried: %v", err)
		}
	})
	if !open {
		return
	}
	l.watch(ctx, j, id)
	err = sendElsewhere(ctx, l.admin, node, retrier(id, &repeated))
	if errors.Is(err, errNoOtherNode) {
		return
	}
	j.with(func() {
		j.checks.Checked(ruleDeadLetter)
		exhausted := repeated.State == "failed" && repeated.Attempts == j.maxAttempts()
		if err != nil || !exhausted {
			j.violation(ruleDeadLetter, "is %q with %d attempts after its retry was repeated, %v; want failed with %d", repeated.State, repeated.Attempts, err, j.maxAttempts())
		}
	})
}
