package task

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/shard"
)

// A run that restarts with a new state recognizes its earlier effects and sends only by their step names. Until it has
// reached them all again, a call with another name may repeat one of them, so the run fails instead of making that call.
// The node guards effects and children, because it can read their capabilities. The ledger guards sends, because an SDK
// saves them like any value.
//
// An SDK replays a saved send without a request, but it reports the unreached children inside a step that it replays.
// Each earlier send therefore gets a marker: an inner child step without a task.

// RepeatErrorPrefix starts the error of a run that the guard has stopped.
const RepeatErrorPrefix = "retry_needs_choice: the run restarted with a new state"

const (
	sendMarkerSuffix = "/!sent"
	sendIDSuffix     = "/id" // the step in which an SDK saves a message's idempotency key before it sends
)

// RepeatError returns the error of a restarted run whose new step may repeat an earlier one.
func RepeatError(run shard.TaskID, earlier, step string) string {
	return fmt.Sprintf("%s, and its new step %q may repeat its earlier step %q, which has taken effect; "+
		"`quorate task retry %s --force` makes the new call as well, so a payment is made again", RepeatErrorPrefix, step, earlier, run)
}

// isSend reports whether a step is a send, and not one of the steps inside it.
func isSend(name string) bool {
	return strings.HasPrefix(name[strings.LastIndexByte(name, '/')+1:], sendStepPrefix)
}

// IsSendMarker reports whether a step is the marker of an earlier send.
func IsSendMarker(name string) bool {
	return strings.HasSuffix(name, sendMarkerSuffix) && isSend(parentName(name))
}

func (e *entry) guarded() bool { return e.keyed() && e.steps.run.Guarded }

func (e *entry) stoppedByGuard() bool {
	return e.guarded() && cause.RetryNeedsChoice.Matches(e.cause.code().String(), e.err) // also if its rollback has failed
}

// guardRun arms the guard of a run that has just restarted, if it has something to repeat.
func (t *Tasks) guardRun(i uint32, e *entry) {
	run := e.steps.run
	if run.OnNewState != RestartOnNewState {
		return
	}
	steps := mustRead(t.stepRows.all(e))
	run.Guarded = t.effectsOf(steps).Named != ""
	for _, s := range steps {
		if s.State == StepDone && isSend(s.Name) {
			t.markSend(i, e, s)
		}
	}
}

func (t *Tasks) markSend(i uint32, e *entry, send *Step) {
	name := send.Name + sendMarkerSuffix
	if marker := t.stepRows.named(e, name); marker != nil {
		marker.Unreached = true
		t.writeStep(i, e, marker)
		return
	}
	t.publishStep(i, e, &Step{Name: name, Kind: StepChild, State: StepDone, Unreached: true, OpenMillis: t.now})
}

// checkSends rejects the first step of a send that may repeat an earlier send or effect. found is from checkSteps.
func (t *Tasks) checkSends(e *entry, list []NewStep, found []*Step) shard.Outcome {
	for k := range list {
		send, isID := strings.CutSuffix(list[k].Name, sendIDSuffix)
		if found[k] != nil || !isID || !isSend(send) {
			continue
		}
		if earlier := firstUnreached(mustRead(t.stepRows.all(e))); earlier != "" {
			return e.rejectStep(t.choiceCode(), "%s", RepeatError(e.id, earlier, send))
		}
		break
	}
	return shard.Outcome{}
}

// firstUnreached returns the name of a send or a completed effect that the run has yet to reach again, or "".
func firstUnreached(steps []*Step) string {
	reached := reachedChildren(steps)
	for _, s := range steps {
		stands := s.Effect && s.State == StepDone && !s.Undone
		switch {
		case s.Unreached && IsSendMarker(s.Name):
			return parentName(s.Name)
		case stands && !reached[s.Child]:
			return OriginalName(s.Name)
		}
	}
	return ""
}

func (t *Tasks) choiceCode() shard.Code {
	if t.journal.Rules < shard.Format7 {
		return shard.BadState
	}
	return shard.NeedsChoice
}

// RejectedAsRepeat reports whether a retry or a send was rejected because a keyed run might repeat an effect.
func RejectedAsRepeat(o shard.Outcome) bool {
	if o.Code == shard.BadState { // before format 7
		return o.Detail == NewStateDetail || strings.HasPrefix(o.Detail, RepeatErrorPrefix)
	}
	return o.Code == shard.NeedsChoice
}
