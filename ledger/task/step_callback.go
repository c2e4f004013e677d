package task

import (
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger/shard"
)

// A callback is a function step NAME that gives a secret URL to a third party. The URL's ticket is the value of the step
// NAME/!callback, and each call of the URL is a signal. If the function started a second job under the same URL, the
// handler would read the first job's answer. Invariants, since format 9:
//
//   - A requested retry or a fork keeps the ticket with the function, or deletes both. See replacesTicket.
//   - A ticket stays while an effect that has received it stands. Nodes refuse such a retry or fork unless it is forced.
//   - A signal is delivered only while its ticket exists, and is deleted with it.

// CallbackSuffix ends the name of the step that holds a callback's ticket.
const CallbackSuffix = "/!callback"

// MaxUnreadCallbacks limits the unread signals of one ticket. It is part of format 9.
const MaxUnreadCallbacks = 32

// callbackKeyPrefix starts the key of a callback's signal. The [Step].First of its ticket follows.
const callbackKeyPrefix = "\x02"

// callbackSender is the [Step].By of a callback's signal. A URL proves no identity.
const callbackSender = "callback"

// CallbackSignal is a [Signal] from the bearer of a callback's ticket. The proposer has compared the ticket with the step
// that Step and First identify. The outcome is [shard.NotFound] if that step no longer exists, and [shard.MailboxFull] if
// too many signals are unread. Since format 9.
//
//codec:text Step Name Key
type CallbackSignal struct {
	ID    shard.TaskID
	Step  string // the ticket's step
	First uint32
	Name  string
	Key   string
	Value []byte
}

func callbackKey(first uint32) string {
	return callbackKeyPrefix + strconv.FormatUint(uint64(first), 10) + " "
}

func (s *Step) fromCallback() bool { return strings.HasPrefix(s.key, callbackKeyPrefix) }

func (t *Tasks) callbackSignal(c *CallbackSignal) shard.Outcome {
	_, e := t.find(c.ID)
	if e == nil || !e.hasSteps() {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	if ticket := t.stepRows.named(e, c.Step); ticket == nil || ticket.First != c.First {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	key := callbackKey(c.First) + c.Key
	repeated := mustRead(t.stepRows.readIndex(e, indexSignalKey, signalKey(c.Name, key))) != 0
	receives := !e.state.Terminal() && !e.undoing()
	if !repeated && receives && t.hasTooManyUnread(e, c.Name) {
		return e.rejectStep(shard.MailboxFull, "the callback has %d calls that its task has not read", MaxUnreadCallbacks)
	}
	return t.signal(&Signal{ID: c.ID, Name: c.Name, Key: key, By: callbackSender, Value: c.Value})
}

// hasTooManyUnread reports whether the last MaxUnreadCallbacks signals of a name are all unread.
func (t *Tasks) hasTooManyUnread(e *entry, name string) bool {
	if e.steps.unread < MaxUnreadCallbacks {
		return false
	}
	unread := 0
	for n := mustRead(t.stepRows.readIndex(e, indexSignals, name)); n > 0 && unread < MaxUnreadCallbacks; n-- {
		s := t.stepRows.named(e, name+"#"+strconv.FormatUint(uint64(n), 10))
		if s == nil || s.State != StepDone { // a wait that has timed out
			continue
		}
		if !s.Unread {
			return false
		}
		unread++
	}
	return unread == MaxUnreadCallbacks
}

// discardCallbackSignal deletes a signal whose ticket is deleted.
func (t *Tasks) discardCallbackSignal(e *entry, s *Step) {
	if s.Unread {
		e.steps.unread--
	}
	t.deleteStep(e, s)
}

// discardReplacedCallbacks deletes the signals of the tickets that a rewind has dropped.
func (t *Tasks) discardReplacedCallbacks(e *entry, w *rewind) {
	dropped := map[string]bool{}
	for _, s := range w.steps {
		if w.dropped[s] && s.holdsTicket() {
			dropped[callbackKey(s.First)] = true
		}
	}
	if len(dropped) == 0 {
		return
	}
	t.stepRows.each(e, func(s *Step) {
		if s.fromCallback() && dropped[s.key[:strings.IndexByte(s.key, ' ')+1]] {
			t.discardCallbackSignal(e, s)
		}
	})
}

func (s *Step) holdsTicket() bool {
	return s.Kind == StepValue && strings.HasSuffix(s.Name, CallbackSuffix)
}

// callback holds the steps of one callback.
type callback struct {
	ticket   *Step
	function *Step   // nil if it has not returned
	inner    []*Step // at any depth, without the ticket and signals
}

// callbacksOf returns the callbacks among steps. An enclosing one precedes those inside it.
func callbacksOf(steps []*Step) (list []*callback) {
	byName := map[string]*callback{}
	for _, s := range steps {
		if s.holdsTicket() {
			c := &callback{ticket: s}
			byName[parentName(s.Name)] = c
			list = append(list, c)
		}
	}
	if len(list) == 0 {
		return nil
	}
	for _, s := range steps {
		if c := byName[s.Name]; c != nil {
			c.function = s
		}
		for outer := parentName(s.Name); outer != "" && s.Kind != StepSignal; outer = parentName(outer) {
			if c := byName[outer]; c != nil && s != c.ticket {
				c.inner = append(c.inner, s)
			}
		}
	}
	return list
}

// replacesTicket reports whether a rewind restarts a callback. Otherwise its function is kept, or continues with the same URL.
func (w *rewind) replacesTicket(c *callback, fork bool) bool {
	if c.function != nil && !w.dropped[c.function] {
		return false
	}
	repeatsWork := func(s *Step) bool { return s != nil && w.dropped[s] && s.State == StepDone && s.isWork() }
	if fork || w.dropped[c.ticket] || repeatsWork(c.function) || slices.ContainsFunc(c.inner, repeatsWork) {
		return true
	}
	if c.function == nil || w.rules != rewindWorkflow {
		return false
	}
	// A child of a failed function resumes with its input, which has the URL.
	resumes := slices.ContainsFunc(c.inner, func(s *Step) bool { return s.hasChild() && !s.Undone })
	return !resumes || w.from > 0 && c.function.order() >= w.from
}

// CallbackConflict names a callback that a retry or fork would restart, and an effect in force that has received its URL.
type CallbackConflict struct {
	Callback string `json:"callback,omitempty"`
	Effect   string `json:"effect,omitempty"`
}

// alignCallbacks makes a rewind drop each callback as a whole or keep its ticket. It returns the first conflict, if any.
func (w *rewind) alignCallbacks(fork bool) (conflict CallbackConflict) {
	stands := func(s *Step) bool { return s.Effect && s.hasChild() && !s.Undone && !s.didNotHappen() }
	for _, c := range callbacksOf(w.steps) {
		replaces := w.replacesTicket(c, fork)
		effect := slices.IndexFunc(c.inner, stands)
		w.dropped[c.ticket] = replaces && effect < 0
		if w.dropped[c.ticket] {
			for _, s := range c.inner {
				w.dropped[s] = true
			}
		} else if replaces && conflict.Callback == "" {
			conflict = CallbackConflict{Callback: parentName(c.ticket.Name), Effect: c.inner[effect].Name}
		}
	}
	return conflict
}

// CallbackConflict returns the conflict of a task's retry or fork from a step, which may be empty. It is zero if there is none.
func (t *Tasks) CallbackConflict(id shard.TaskID, fromStep string, fork bool) (CallbackConflict, error) {
	e, err := t.peekEntry(id)
	if e == nil || err != nil || e.guarantee == shard.ExactlyOnce {
		return CallbackConflict{}, wrapCold(t.shard, err)
	}
	steps, err := t.stepRows.visible(e)
	if err != nil || !slices.ContainsFunc(steps, (*Step).holdsTicket) {
		return CallbackConflict{}, wrapCold(t.shard, err)
	}
	from := orderOfCall(steps, fromStep)
	if from == 0 && fromStep != "" { // the command reports that
		return CallbackConflict{}, nil
	}
	return planRetry(steps, e, from).alignCallbacks(fork), nil
}

// orderOfCall is firstChangeOf for a reader.
func orderOfCall(steps []*Step, name string) (first uint32) {
	for _, s := range steps {
		if s.Name == name {
			return s.order()
		}
		if name != "" && strings.HasPrefix(s.Name, name+"/") && (first == 0 || s.order() < first) {
			first = s.order()
		}
	}
	return first
}
