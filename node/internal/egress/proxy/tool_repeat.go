package proxy

// A caller may not know that an exactly_once call has had its effect: the response was lost, or an earlier attempt of
// its task has received it. Its next identical call is therefore not sent. That call's action becomes a notice, which
// names the effect. The caller can then call again on purpose, but each later attempt first gets its own notice.

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// noticePrefix precedes the effect's task ID in the error of a notice.
const noticePrefix = "the call was not sent, because it repeats task "

// attemptPrefix returns the start of the instance IDs of all calls under the creator's current lease.
func (t *toolCall) attemptPrefix() string {
	return fmt.Sprint(instancePrefix, t.call.who.Epoch, "-")
}

// unseenEffect returns the ID of an action whose effect the caller may not know, or "". v is an ended action of the
// series, and before is the result for the action before it.
func (t *toolCall) unseenEffect(ctx context.Context, v api.ActionVerdict, approvals int, before string) (string, error) {
	done := v.Decision == api.DecisionDone
	perAttempt := approvals == 0 && len(t.creators) == 1 // otherwise a person decides on each repetition, or no task retries
	switch {
	case v.Evicted && done && perAttempt:
		return v.TaskID, nil
	case v.Evicted:
		return before, nil
	case v.TaskID == "", !done && !perAttempt:
		return "", nil
	}
	stored, err := t.call.n.tasks.Task(ctx, v.TaskID, 0)
	if err != nil {
		return "", err
	}
	earlierAttempt := perAttempt && !strings.HasPrefix(stored.InstanceID, t.attemptPrefix())
	resolvedByPerson := !stored.Erased && !bytes.Contains(v.Result, []byte(resultTypeKey)) // an erasure deletes the proxy's result too
	if done && (earlierAttempt || resolvedByPerson) {
		return v.TaskID, nil
	}
	if effect, isNotice := strings.CutPrefix(stored.LastError, noticePrefix); isNotice && earlierAttempt {
		return effect, nil
	}
	return "", nil
}

// reportEffect tells a caller that an earlier call has succeeded, and turns the action that it has declared into a notice.
func (t *toolCall) reportEffect(ctx context.Context, effect string, next api.ActionVerdict) (err error) {
	if next.Decision == api.DecisionGo {
		err = t.settle(ctx, toolEnding{notDone: true, final: true, reason: noticePrefix + effect})
	} else {
		_, err = t.call.n.tasks.Cancel(ctx, next.TaskID, noticePrefix+effect)
	}
	if err != nil {
		return err
	}
	return problem.CallNotAllowed.TaskErrorf(effect, "an earlier identical call (task %s) has had its effect", effect).
		WithHint("treat that call as successful; call again only if you want the effect a second time, and give planned repetitions different arguments")
}
