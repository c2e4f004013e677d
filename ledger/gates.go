package ledger

import (
	"bytes"
	"slices"
)

// A quality gate is a check that a task's result must pass. The node that receives the result
// evaluates the gate, and the ledger applies the verdict. The gate's text is opaque to the ledger.
//
// A rejected result never causes an effect to be repeated. An exactly_once task whose result fails
// the gate becomes unknown until its agent reports a better result, its rollback undoes it, or a
// person resolves it.

// Gate limits.
const (
	MaxGateBytes = 64 << 10 // size of Terms.Gate
	MaxChecks    = 8        // check tasks per result, before format 3
)

// Since format 2.
const (
	kindDeclareGated kind = iota + 140 // a Declare whose terms have a gate
	kindJudged
)

// Judged is a [Complete] for a task with a gate, together with the gate's verdict.
type Judged struct {
	Complete
	Passed bool
	Reason string // why the result failed; shown to the next agent
	By     string // name of the evaluator
	Checks []Hook // if Passed: check tasks that other agents must still run, in order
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

// Said annotates an [Event] with the status of a result check, or marks a release.
type Said uint8

// The event annotations.
const (
	SaidNothing Said = iota
	SaidWait         // the result is being checked
	SaidYes          // the check task accepted the result
	SaidNo
	SaidReleased // the holder gave the task back, which is not a failure
	SaidWrong    // a verdict found the result of a completed task wrong; the task's state did not change
)

// gated reports whether the task has a quality gate.
func (e *entry) gated() bool { return e.x != nil && len(e.x.Terms.Gate) > 0 }

// checking returns the check task that e is waiting for, or zero if there is none.
func (t *Tasks) checking(e *entry) (id TaskID) {
	if e.x.Check.IsZero() || e.state != StateUnknown && (e.state != StateSubmitted || !slices.Contains(e.x.Waits, e.x.Check)) {
		return id
	}
	if _, v := t.find(e.x.Check); v == nil || v.state == StateCompleted {
		return id
	}
	return e.x.Check
}

func (t *Tasks) invalidVerdict(c *Judged) bool {
	limit := MaxChecks
	if t.journal.rules >= Format3 {
		limit = MaxChainedChecks
	}
	flawed := func(h Hook) bool { return h.flawed() || !h.Declared() }
	return len(c.Reason) > maxErrorBytes || len(c.By) > maxNameBytes || len(c.Checks) > limit || slices.ContainsFunc(c.Checks, flawed) || !c.Passed && len(c.Checks) > 0
}

// judged applies a result and its gate's verdict.
func (t *Tasks) judged(c *Judged) Outcome {
	as := endCompleted
	if !c.Passed {
		as = endFailed
	}
	if t.invalidVerdict(c) {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the reason or a name is too long, or the checks are invalid"}
	}
	i, e, o := t.checkClaim(c.ID, claim{verb: VerbComplete, agent: c.Agent, node: c.Node, epoch: c.Epoch, as: as, result: c.Result})
	switch {
	case e == nil:
		return o
	case !e.gated():
		return e.outcome(BadState, false)
	case c.Passed && t.reportsGated(e, c.Result):
		return e.outcome(NotJudged, false)
	case c.Passed && t.lacksVerdict(e, c.Result):
		return t.checkBroken(i, e, &c.Complete)
	case e.state == StateUnknown && !t.checking(e).IsZero():
		if bytes.Equal(t.resultOf(e), c.Result) {
			return e.outcome(OK, true)
		}
		return t.refuse(e, ResultDiffers, claim{verb: VerbComplete, agent: c.Agent, node: c.Node, epoch: c.Epoch})
	}
	t.settle(e)
	t.setResult(e, t.pack.keep(c.Result))
	e.notBefore = 0
	e.flags |= flagPacked
	t.rec = Record{Verb: VerbComplete, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, AssignedMillis: c.AssignedMillis,
		StartedMillis: c.StartedMillis, StolenFrom: cut(c.StolenFrom, maxNameBytes), ResultDigest: digest(c.Result), Detail: cut("passed "+c.By, maxDetailBytes)}
	switch {
	case !c.Passed:
		t.rec.Verb, t.rec.Detail = VerbFail, cut("refused by "+c.By+", "+t.errorDetail(c.Reason), maxDetailBytes)
		if e.guarantee != ExactlyOnce {
			t.endAttempt(e, c.Agent, c.Epoch, endFailed)
		}
		t.gateFailed(i, e, c.Reason)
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
		t.gatePassed(i, e)
	}
	o = e.outcome(OK, false)
	if !c.Passed {
		o.Detail = c.Reason
	}
	return o
}

// gatePassed completes a task whose result passed its gate. The caller sets t.rec.
func (t *Tasks) gatePassed(i uint32, e *entry) {
	e.err, e.x.Asked, e.x.Inquiry = "", false, Inquiry{}
	t.move(i, e, StateCompleted, true)
	if e.x.Undo {
		t.undo(i, e, "", "its session is rolled back")
	}
}

// gateFailed handles a result that failed its gate. An exactly_once task becomes unknown; any other task
// fails the attempt. The caller sets t.rec.
func (t *Tasks) gateFailed(i uint32, e *entry, reason string) {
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

// check creates a task for the first of checks and makes e wait for it. The caller sets t.rec.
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
	t.annotateEvent(e.id, SaidWait)
}

// annotateEvent annotates the task's latest event.
func (t *Tasks) annotateEvent(id TaskID, s Said) {
	for k := len(t.events) - 1; k >= 0; k-- {
		if t.events[k].ID == id {
			t.events[k].Said = s
			return
		}
	}
}

// checkFinished applies the outcome of a finished check task. If the check did not complete, the checked
// task keeps waiting, so that the check can be retried.
func (t *Tasks) checkFinished(v *entry) {
	i, e := t.find(v.x.Of)
	if e == nil || e.x == nil || e.x.Check != v.id || e.state != StateUnknown && (e.state != StateSubmitted || !slices.Contains(e.x.Waits, v.id)) {
		return
	}
	t.rec = Record{Verb: VerbChecked, Agent: e.agent, Actor: v.agent, Epoch: e.epoch, ResultDigest: digest(t.resultOf(e))}
	if v.state != StateCompleted {
		e.err = "its check " + v.id.String() + " is " + v.state.String()
		if t.rec.Detail = e.err; v.err != "" && t.journal.rules >= Format3 {
			e.err = cut(e.err+": "+v.err, maxErrorBytes)
		}
		t.touch(i, e)
		t.record(e, e.state, e.state)
		return
	}
	passed, reason := parseCheckResult(t.resultOf(v))
	if t.journal.rules >= Format3 {
		passed, reason, _ = ReadVerdict(t.resultOf(v)) // a check task completes only with a verdict
	}
	e.x.Waits = nil
	if passed {
		t.annotateEvent(v.id, SaidYes)
		t.rec.Detail = "passed " + v.id.String()
		if more := e.x.Checks; len(more) > 0 {
			t.rec.Detail += ", "
			t.check(i, e, more)
			return
		}
		if e.guarantee == ExactlyOnce {
			t.endAttempt(e, e.agent, e.epoch, endCompleted)
		}
		t.gatePassed(i, e)
		return
	}
	t.annotateEvent(v.id, SaidNo)
	t.rec.Detail = cut("refused by "+v.id.String()+", "+t.errorDetail(reason), maxDetailBytes)
	if e.guarantee != ExactlyOnce {
		e.ended = endFailed
	}
	t.gateFailed(i, e, cut(reason, maxErrorBytes))
}

// dropCheck cancels a check task whose verdict is no longer needed.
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

// parseCheckResult parses a check task's result before format 3. It passes if it is true, or an object whose "passed"
// member is true. The optional "reason" member explains a failure.
func parseCheckResult(result []byte) (passed bool, reason string) {
	b := skipSpace(result)
	if len(b) == 0 || b[0] != '{' {
		return parseVerdictLiteral(b) == verdictYes, defaultRefusal
	}
	reason = defaultRefusal
	eachMember(b, func(name string, value []byte) {
		switch name {
		case `"passed"`:
			passed = parseVerdictLiteral(value) == verdictYes
		case `"reason"`:
			if s, ok := unquoteJSON(value); ok {
				reason = s
			}
		}
	})
	return passed, reason
}
