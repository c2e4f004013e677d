package ledger

import (
	"bytes"
	"slices"
)

// A gate is what a task's result has to pass before it counts. The node that takes the result
// judges it, and the ledger decides what follows: it keeps a gate's text, and never reads it.
//
// What is done is never done again because somebody dislikes the answer: an exactly_once task
// whose result did not pass is in doubt, until its agent gives a better answer, the rollback
// that it declared has undone it, or a person has settled it.

// Limits of gates.
const (
	MaxGateBytes = 64 << 10 // what a task says of its gate
	MaxChecks    = 8        // agents that judge one result
)

// Since format 2.
const (
	kindDeclareGated kind = iota + 140 // a Declare whose terms have a gate
	kindJudged
)

// Judged is a [Complete] of a task with a gate, and what the gate says of the result.
type Judged struct {
	Complete
	Passed bool
	Reason string // not passed: what is wrong, for the next agent
	By     string // what judged
	Checks []Hook // passed so far: tasks of other agents, one after the other, that judge the rest
}

func (*Judged) kind() kind { return kindJudged }

// Append implements Command.
func (c *Judged) Append(dst []byte) []byte {
	dst = c.Complete.appendFields(appendHead(dst, kindJudged))
	dst = appendString(appendString(appendBool(dst, c.Passed), c.Reason), c.By)
	return appendHooks(dst, c.Checks)
}

func (c *Judged) read(r *reader) {
	c.Complete.read(r)
	c.Passed, c.Reason, c.By = r.bool(), r.text(), r.string()
	c.Checks = readHooks(r)
}

func appendHooks(dst []byte, list []Hook) []byte {
	dst = appendUint(dst, uint64(len(list)))
	for i := range list {
		dst = list[i].append(dst)
	}
	return dst
}

func readHooks(r *reader) []Hook {
	n := r.count(5)
	if n == 0 {
		return nil
	}
	list := make([]Hook, n)
	for i := range list {
		list[i].read(r)
	}
	return list
}

// Said is what a check's event tells of its answer, and the event of a task of its waiting
// for one.
type Said uint8

// What is said.
const (
	SaidNothing Said = iota
	SaidWait         // the result is being checked
	SaidYes          // the check's answer: it passes
	SaidNo
	SaidReleased // the holder gave the task back, which is not a failure
)

// gated says that a result has to pass something.
func (e *entry) gated() bool { return e.x != nil && len(e.x.Terms.Gate) > 0 }

// checking is the check that a task waits for, zero if it waits for none.
func (t *Tasks) checking(e *entry) (id TaskID) {
	if e.x.Check.IsZero() || e.state != StateUnknown && (e.state != StateSubmitted || !slices.Contains(e.x.Waits, e.x.Check)) {
		return id
	}
	if _, v := t.find(e.x.Check); v == nil || v.state == StateCompleted {
		return id
	}
	return e.x.Check
}

// judged takes a result that a gate was asked about.
func (t *Tasks) judged(c *Judged) Outcome {
	as := endCompleted
	if !c.Passed {
		as = endFailed
	}
	flawed := func(h Hook) bool { return h.flawed() || !h.Declared() }
	if len(c.Reason) > maxErrorBytes || len(c.By) > maxNameBytes || len(c.Checks) > MaxChecks || slices.ContainsFunc(c.Checks, flawed) || !c.Passed && len(c.Checks) > 0 {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the reason is too long, or a check's name or lease time is wrong"}
	}
	i, e, o := t.claimed(c.ID, claim{verb: VerbComplete, agent: c.Agent, node: c.Node, epoch: c.Epoch, as: as, result: c.Result})
	switch {
	case e == nil:
		return o
	case !e.gated():
		return e.outcome(BadState, false)
	case e.state == StateUnknown && !t.checking(e).IsZero():
		if bytes.Equal(e.result, c.Result) {
			return e.outcome(OK, true)
		}
		return t.refuse(e, ResultDiffers, claim{verb: VerbComplete, agent: c.Agent, node: c.Node, epoch: c.Epoch})
	}
	t.settle(e)
	e.result, e.notBefore = t.pack.keep(c.Result), 0
	e.flags |= flagPacked
	t.rec = Record{Verb: VerbComplete, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, AssignedMillis: c.AssignedMillis,
		StartedMillis: c.StartedMillis, StolenFrom: cut(c.StolenFrom, maxNameBytes), ResultDigest: digest(c.Result), Detail: cut("passed "+c.By, maxDetailBytes)}
	switch {
	case !c.Passed:
		t.rec.Verb, t.rec.Detail = VerbFail, cut("refused by "+c.By+", "+t.errorDetail(c.Reason), maxDetailBytes)
		if e.guarantee != ExactlyOnce {
			t.endAttempt(e, c.Agent, c.Epoch, endFailed)
		}
		t.unfit(i, e, c.Reason)
	case len(c.Checks) > 0:
		e.agent, e.epoch, e.err = c.Agent, c.Epoch, ""
		if e.guarantee == ExactlyOnce {
			t.knownToHaveHappened(e)
		} else {
			t.endAttempt(e, c.Agent, c.Epoch, endCompleted)
		}
		t.rec.Verb, t.rec.Detail = VerbChecked, ""
		t.check(i, e, c.Checks)
	default:
		t.endAttempt(e, c.Agent, c.Epoch, endCompleted)
		t.fit(i, e)
	}
	o = e.outcome(OK, false)
	if !c.Passed {
		o.Detail = c.Reason
	}
	return o
}

// fit completes a task whose result passed; rec is set.
func (t *Tasks) fit(i uint32, e *entry) {
	e.err, e.x.Asked, e.x.Inquiry = "", false, Inquiry{}
	t.move(i, e, StateCompleted, true)
	if e.x.Undo {
		t.undo(i, e, "", "its session is rolled back")
	}
}

// unfit takes a result that did not pass: the attempt has failed, unless the effect happened
// once and for all. rec is set.
func (t *Tasks) unfit(i uint32, e *entry, reason string) {
	e.err, e.x.Checks = reason, nil
	if e.guarantee != ExactlyOnce {
		t.failed(i, e, t.afterFailure(e, true), true)
		return
	}
	m := &e.x.Terms
	t.knownToHaveHappened(e)
	t.move(i, e, StateUnknown, true)
	if m.Rollback.Declared() && (m.OnUnknown || m.OnFailure || e.x.Undo) {
		t.undo(i, e, "", "its result did not pass")
	}
}

// check has another agent judge a result. The task waits for that; rec is set.
func (t *Tasks) check(i uint32, e *entry, checks []Hook) {
	rec := t.rec
	id := t.hookAt(e, RoleCheck, &checks[0], 0)
	t.rec = rec
	t.rec.Detail += "asked " + id.String()
	e.x.Check, e.x.Checks = id, slices.Clone(checks[1:])
	to := StateUnknown
	if e.guarantee != ExactlyOnce {
		e.x.Waits, to = []TaskID{id}, StateSubmitted
	}
	t.move(i, e, to, true)
	t.say(e.id, SaidWait)
}

// say adds to the newest event of a task.
func (t *Tasks) say(id TaskID, s Said) {
	for k := len(t.events) - 1; k >= 0; k-- {
		if t.events[k].ID == id {
			t.events[k].Said = s
			return
		}
	}
}

// checked takes the end of a check. One that came to no answer is there to be tried again.
func (t *Tasks) checked(v *entry) {
	i, e := t.find(v.x.Of)
	if e == nil || e.x == nil || e.x.Check != v.id || e.state != StateUnknown && (e.state != StateSubmitted || !slices.Contains(e.x.Waits, v.id)) {
		return
	}
	t.rec = Record{Verb: VerbChecked, Agent: e.agent, Actor: v.agent, Epoch: e.epoch, ResultDigest: digest(e.result)}
	if v.state != StateCompleted {
		e.err = "its check " + v.id.String() + " is " + v.state.String()
		t.rec.Detail = e.err
		t.touch(i, e)
		t.record(e, e.state, e.state)
		return
	}
	passed, reason := readVerdict(v.result)
	e.x.Waits = nil
	if passed {
		t.say(v.id, SaidYes)
		t.rec.Detail = "passed " + v.id.String()
		if more := e.x.Checks; len(more) > 0 {
			t.rec.Detail += ", "
			t.check(i, e, more)
			return
		}
		if e.guarantee == ExactlyOnce {
			t.endAttempt(e, e.agent, e.epoch, endCompleted)
		}
		t.fit(i, e)
		return
	}
	t.say(v.id, SaidNo)
	t.rec.Detail = cut("refused by "+v.id.String()+", "+t.errorDetail(reason), maxDetailBytes)
	if e.guarantee != ExactlyOnce {
		e.ended = endFailed
	}
	t.unfit(i, e, cut(reason, maxErrorBytes))
}

// dropCheck takes a question back whose answer no longer matters.
func (t *Tasks) dropCheck(x *Txn) {
	if x.Check.IsZero() || x.Role == RoleCheck {
		return
	}
	i, v := t.find(x.Check)
	if v == nil || v.state.Terminal() {
		return
	}
	v.close()
	v.notBefore, v.err = 0, "what it was to judge has ended"
	t.rec = Record{Verb: VerbCancel, Detail: v.err}
	t.move(i, v, StateCancelled, false)
}

// readVerdict reads a check's result: true, or an object whose member "passed" is true.
// Anything else did not pass, for the reason in the member "reason", if any.
func readVerdict(result []byte) (passed bool, reason string) {
	b := skipSpace(result)
	if len(b) == 0 || b[0] != '{' {
		return wordAnswer(b) == answerYes, "the check refused it"
	}
	reason = "the check refused it"
	eachMember(b, func(name string, value []byte) {
		switch name {
		case `"passed"`:
			passed = wordAnswer(value) == answerYes
		case `"reason"`:
			if s, ok := plainText(value); ok {
				reason = s
			}
		}
	})
	return passed, reason
}
