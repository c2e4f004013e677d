package task

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// Later runs may have changed a key's state by the time a failed run is retried. The run's saved steps would overwrite
// the newer state, so it starts again from its first step. But its calls may then differ from those that it has made.
// Invariants, since format 6:
//
//   - A run sees another state only if step names identify all its effects: they are sends, or direct calls outside a
//     map. Otherwise its retry is refused, or by choice finishes with the state that it had, and then changes neither the
//     key's state nor its mailbox.
//   - A restarted run fails instead of making a call that may repeat such an effect, unless a person has chosen that
//     after the failure. See keyed_guard.go.
//   - A retried run never keeps its key waiting for something that only a person can change. It fails instead.

// OnNewState is what a retried run does if its key's state differs from its input. The values are part of the encoding.
// It is zero for a run that was not retried since format 6, which restarts.
type OnNewState uint8

// The choices.
const (
	RestartOnNewState OnNewState = iota + 1 // run from the first step, with the new state
	RefuseOnNewState                        // do not run
	IgnoreNewState                          // go on with the saved steps and the earlier state
	RepeatOnNewState                        // restart, and make even the calls that may repeat an effect
)

func (o OnNewState) keepsInput() bool { return o == RefuseOnNewState || o == IgnoreNewState }

// NewStateDetail is the Detail of the rejection of a retry with [RefuseOnNewState]; see [RejectedAsRepeat].
const NewStateDetail = "its key has a newer state"

// staleRunError is the error of a run that was queued behind one that has changed the state.
const staleRunError = "retry_needs_choice: the key's state changed while this retry was queued, and the run has had effects; retry it again to see the choices"

// RetryRun applies a retry with the decision of a node, which can see the effects in other shards. Without it, a
// keyed run with a child counts as having had an effect.
type RetryRun struct {
	OnNewState OnNewState
	Command    shard.Command // a Retry, RetryFrom, RetryForChild or IfFinished
}

// Append implements Command.
func (c *RetryRun) Append(dst []byte) []byte {
	var inner []byte
	if c.Command != nil {
		inner = c.Command.Append(nil)
	}
	return wire.AppendBytes(append(wire.AppendHead(dst, kindRetryRun), uint8(c.OnNewState)), inner)
}

func (c *RetryRun) read(r *wire.Reader) {
	c.OnNewState = OnNewState(r.U8())
	inner := r.View()
	retries := []wire.Kind{kindRetry, kindRetryFrom, kindRetryForChild, kindIfFinished}
	if len(inner) > 1 && slices.Contains(retries, wire.Kind(inner[1])) {
		c.Command, _ = DecodeCommand(inner)
	}
	if len(inner) > 0 && c.Command == nil {
		r.Fail("the command is no retry")
	}
}

func (t *Tasks) retryRun(c *RetryRun) shard.Outcome {
	if c.Command == nil || c.OnNewState == 0 || c.OnNewState > RepeatOnNewState {
		return invalid("the retry is missing, or its choice is unknown")
	}
	t.onNewState = c.OnNewState
	defer func() { t.onNewState = 0 }()
	return t.decide(&wire.Reader{Data: c.Command.Append(nil), Names: &t.names.Interner})
}

// Effects describes what a task's steps have done outside the task, and no rollback has undone.
type Effects struct {
	Named    string         // a send, or an effect outside a map, which a restarted run recognizes by its name
	First    string         // the step of any other effect, or [RecordedRequests]; empty: there is none
	Children []shard.TaskID // the children that are no effects themselves, but may have had some
}

// RecordedRequests stands for the submissions and signals that a handler has made outside its steps.
const RecordedRequests = "!requests"

// mapItem matches the name of a map's item, and of the steps inside it.
var mapItem = regexp.MustCompile(`/[0-9]+(/|$)`)

// effectsOf returns the effects of a task's steps, which include the hidden ones.
func (t *Tasks) effectsOf(steps []*Step) (x Effects) {
	for _, s := range steps {
		switch {
		case s.recordsRequests():
			if t.journal.Rules < shard.Format7 || slices.ContainsFunc(s.requests(), isRequest) {
				x.First = RecordedRequests
			}
		case s.sendsMessage() && s.State == StepDone:
			x.Named = s.Name
		case !s.hasChild(), s.didNotHappen(), s.Effect && s.Undone:
		case s.Effect && !mapItem.MatchString(s.Name):
			x.Named = OriginalName(s.Name)
		case s.Effect, s.Child.IsZero(): // a child that has not reported cannot be asked
			x.First = cmp.Or(x.First, OriginalName(s.Name))
		default:
			x.Children = append(x.Children, s.Child)
		}
	}
	return x
}

func (s *Step) sendsMessage() bool { return strings.Contains("/"+s.Name, "/"+sendStepPrefix) }

// hasNewState reports whether a run that has ended would be given another state than it had.
func (t *Tasks) hasNewState(e *entry, nowMillis int64) (bool, error) {
	if !e.keyed() || e.steps.run.applied {
		return false, nil
	}
	k, err := t.keyedRows.head(e.steps.run.hash)
	if err != nil {
		return false, err
	}
	var state []byte
	if k.stateBytes > 0 && !k.expired(nowMillis) {
		if state, err = t.store.get(keyedRow(prefixKeyState, k.hash)); err != nil {
			return false, err
		}
	}
	input, err := t.readField(e, slotInput, mustRead(decodeSpec(e.spec)).Input)
	return !bytes.Equal(input, state), err
}

// isStale is hasNewState for Apply, with a head that may not be saved yet.
func (t *Tasks) isStale(k *keyHead, e *entry) bool {
	return !e.steps.run.applied && !bytes.Equal(t.keyedRows.state(k), t.runInput(e))
}

// failStaleRun ends a run that has left its key's queue.
func (t *Tasks) failStaleRun(i uint32, e *entry) {
	e.steps.run.Queued = false
	t.setError(e, cause.StaleRun, staleRunError)
	t.rec = shard.Record{Verb: shard.VerbFail, Actor: "ledger", Detail: staleRunError}
	t.move(i, e, shard.StateFailed, false)
}

// chooseOnNewState returns the choice for the retry of a keyed run that is being applied, or zero for another task.
func (t *Tasks) chooseOnNewState(e *entry) OnNewState {
	if !e.keyed() || t.journal.Rules < shard.Format6 {
		return 0
	}
	if t.onNewState != 0 {
		return t.onNewState
	}
	if x := t.effectsOf(mustRead(t.stepRows.all(e))); x.First != "" || len(x.Children) > 0 {
		return RefuseOnNewState
	}
	return RestartOnNewState
}

// setOnNewState stores the choice of a retry. A forced retry of a run that the guard has stopped lifts the guard.
func (e *entry) setOnNewState(choice OnNewState) {
	run := e.steps.run
	isForced := choice == IgnoreNewState || choice == RepeatOnNewState
	if isForced && e.stoppedByGuard() {
		run.Guarded = false
	}
	if !run.ignoresState() {
		run.OnNewState = choice
	}
}

// ignoresState reports whether a retried run goes on with an earlier state than its key has.
func (run *KeyedRun) ignoresState() bool { return run.applied && run.OnNewState.keepsInput() }

// denyMessage ends a wait of a run that ignores the state. Reading the message would lose its change of the state, and
// waiting would block the key.
func (t *Tasks) denyMessage(i uint32, e *entry, s *Step) {
	s.Error = "the run was retried with an earlier state, so its key's messages go to the next run"
	s.Code = shard.BadState.String()
	if s.DueMillis != 0 {
		s.Code = StepTimedOut
	}
	t.rec = shard.Record{}
	t.finishStep(i, e, s, nil)
}

// blocksKey reports whether a released task is a retried run that would make its key wait for matching code.
func (t *Tasks) blocksKey(e *entry) bool {
	return t.journal.Rules >= shard.Format6 && e.openRun() && e.recovery().RetriedMillis != 0 && e.hasReplayError()
}
