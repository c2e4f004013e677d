package task

import (
	"bytes"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/internal/lists"
	"github.com/quorate/quorate/ledger/internal/rawjson"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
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
const kindDeclareGated wire.Kind = 140 // a Declare whose terms have a gate

// Judged is a [Complete] for a task with a gate, together with the gate's verdict.
//
//codec:text Reason
type Judged struct {
	Complete
	Passed bool
	Reason string // why the result failed; shown to the next agent
	By     string // name of the evaluator
	Checks []Hook // if Passed: check tasks that other agents must still run, in order
}

func appendHooks(dst []byte, list []Hook) []byte {
	dst = wire.AppendUint(dst, uint64(len(list)))
	for i := range list {
		dst = list[i].append(dst)
	}
	return dst
}

func readHooks(r *wire.Reader) []Hook {
	n := r.Count(minHookBytes)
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
	SaidReleased         // the holder gave the task back, which is not a failure
	SaidWrong            // a verdict found the result of a completed task wrong; the task's state did not change
	SaidRejected         // a gate refused the result
	SaidDeclined         // the holder reported a permanent failure
	SaidCorrectWithdrawn // see [WithdrawVerdict]; otherwise like SaidWrong
	SaidWrongWithdrawn
	SaidCorrect // since Format5: like SaidWrong, for a correct result
)

// gated reports whether the task has a quality gate.
func (e *entry) gated() bool { return e.x != nil && len(e.x.Terms.Gate) > 0 }

// checking returns the check task that e is waiting for, or zero if there is none.
func (t *Tasks) checking(e *entry) (id shard.TaskID) {
	if e.x.Check.IsZero() || e.state != shard.StateUnknown && (e.state != shard.StateSubmitted || !slices.Contains(e.x.Waits, e.x.Check)) {
		return id
	}
	if _, v := t.find(e.x.Check); v == nil || v.state == shard.StateCompleted {
		return id
	}
	return e.x.Check
}

func (t *Tasks) invalidVerdict(c *Judged) bool {
	limit := MaxChecks
	if t.journal.Rules >= shard.Format3 {
		limit = MaxChainedChecks
	}
	flawed := func(h Hook) bool { return h.flawed() || !h.Declared() }
	return len(c.Reason) > wire.MaxErrorBytes || len(c.By) > wire.MaxNameBytes || len(c.Checks) > limit || slices.ContainsFunc(c.Checks, flawed) || !c.Passed && len(c.Checks) > 0
}

// judged applies a result and its gate's verdict.
func (t *Tasks) judged(c *Judged) shard.Outcome {
	as := endCompleted
	if !c.Passed {
		as = endFailed
	}
	if t.invalidVerdict(c) {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the reason or a name is too long, or the checks are invalid"}
	}
	i, e, o := t.checkClaim(c.ID, claim{verb: shard.VerbComplete, agent: c.Agent, node: c.Node, epoch: c.Epoch, as: as, result: c.Result})
	switch {
	case e == nil:
		return o
	case !e.gated():
		return e.outcome(shard.BadState, false)
	case c.Passed && t.reportsGated(e, c.Result):
		return e.outcome(shard.NotJudged, false)
	case c.Passed && t.lacksVerdict(e, c.Result):
		return t.checkBroken(i, e, &c.Complete)
	case e.state == shard.StateUnknown && !t.checking(e).IsZero():
		if bytes.Equal(t.resultOf(e), c.Result) {
			return e.outcome(shard.OK, true)
		}
		return t.refuse(e, shard.ResultDiffers, claim{verb: shard.VerbComplete, agent: c.Agent, node: c.Node, epoch: c.Epoch})
	}
	final := !c.Passed && t.replays(e, c.Result)
	t.reopenIfLate(e, &c.Complete)
	t.settle(e)
	t.setResult(e, t.pack.keep(c.Result))
	e.notBefore = 0
	e.flags |= flagPacked
	t.rec = shard.Record{Verb: shard.VerbComplete, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, AssignedMillis: c.AssignedMillis,
		StartedMillis: c.StartedMillis, StolenFrom: wire.Cut(c.StolenFrom, wire.MaxNameBytes), ResultDigest: wire.Digest(c.Result), Detail: wire.Cut("passed "+c.By, wire.MaxDetailBytes)}
	switch {
	case !c.Passed:
		t.rec.Verb, t.rec.Detail = shard.VerbFail, wire.Cut(wire.RefusalDetail(c.By, t.errorDetail(c.Reason)), wire.MaxDetailBytes)
		if e.guarantee != shard.ExactlyOnce {
			t.endAttempt(e, c.Agent, c.Epoch, endFailed)
		}
		t.gateFailed(i, e, c.Reason, !final)
	case len(c.Checks) > 0:
		e.agent, e.epoch = c.Agent, c.Epoch
		e.clearError()
		if e.guarantee == shard.ExactlyOnce {
			t.knownToHaveHappened(e)
		} else {
			t.endAttempt(e, c.Agent, c.Epoch, endCompleted)
		}
		t.rec.Verb, t.rec.Detail = shard.VerbChecked, ""
		t.check(i, e, c.Checks)
	default:
		t.endAttempt(e, c.Agent, c.Epoch, endCompleted)
		t.gatePassed(i, e)
	}
	o = e.outcome(shard.OK, false)
	if !c.Passed {
		o.Detail = c.Reason
	}
	return o
}

// gatePassed completes a task whose result passed its gate. The caller sets t.rec.
func (t *Tasks) gatePassed(i uint32, e *entry) {
	e.clearError()
	e.x.Asked, e.x.Inquiry = false, Inquiry{}
	t.move(i, e, shard.StateCompleted, true)
	if e.x.Undo {
		t.undo(i, e, "", "its session is rolled back")
	}
}

// gateFailed handles a result that failed its gate. An exactly_once task becomes unknown; any other task
// fails the attempt. The caller sets t.rec.
func (t *Tasks) gateFailed(i uint32, e *entry, reason string, retryable bool) {
	t.setError(e, cause.GateFailed, reason)
	e.x.Checks = nil
	rejection := &Rejection{Gate: e.x.Terms.Gate}
	t.stepRows.each(e, func(s *Step) {
		if s.hasAuthor() && s.Kind != StepChild && s.Kind != StepSleep {
			rejection.StepAuthors = lists.Union(rejection.StepAuthors, s.By)
		}
	})
	if e.guarantee != shard.ExactlyOnce {
		t.failed(i, e, t.afterFailure(e, retryable), true)
		t.annotateEvent(e.id, SaidRejected).Rejection = rejection
		return
	}
	m := &e.x.Terms
	t.knownToHaveHappened(e)
	t.move(i, e, shard.StateUnknown, true)
	t.annotateEvent(e.id, SaidRejected).Rejection = rejection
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
	to := shard.StateUnknown
	if e.guarantee != shard.ExactlyOnce {
		e.x.Waits, to = []shard.TaskID{id}, shard.StateSubmitted
	}
	t.move(i, e, to, true)
	t.annotateEvent(e.id, SaidWait)
}

// annotateEvent annotates and returns the task's latest event, or a placeholder if it has none.
func (t *Tasks) annotateEvent(id shard.TaskID, s Said) *Event {
	for k := len(t.events) - 1; k >= 0; k-- {
		if t.events[k].ID == id {
			t.events[k].Said = s
			return &t.events[k]
		}
	}
	return new(Event)
}

// checkFinished applies the outcome of a finished check task. If the check did not complete, the checked
// task keeps waiting, so that the check can be retried.
func (t *Tasks) checkFinished(v *entry) {
	i, e := t.find(v.x.Of)
	if e == nil || e.x == nil || e.x.Check != v.id || e.state != shard.StateUnknown && (e.state != shard.StateSubmitted || !slices.Contains(e.x.Waits, v.id)) {
		return
	}
	t.rec = shard.Record{Verb: shard.VerbChecked, Agent: e.agent, Actor: v.agent, Epoch: e.epoch, ResultDigest: wire.Digest(t.resultOf(e))}
	if v.state != shard.StateCompleted {
		t.setError(e, cause.CheckFailed, "its check "+v.id.String()+" is "+v.state.String())
		if t.rec.Detail = e.err; v.err != "" && t.journal.Rules >= shard.Format3 {
			e.err = wire.Cut(e.err+": "+v.err, wire.MaxErrorBytes)
		}
		t.touch(i, e)
		t.record(e, e.state, e.state)
		return
	}
	passed, reason := parseCheckResult(t.resultOf(v))
	if t.journal.Rules >= shard.Format3 {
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
		if e.guarantee == shard.ExactlyOnce {
			t.endAttempt(e, e.agent, e.epoch, endCompleted)
		}
		t.gatePassed(i, e)
		return
	}
	t.annotateEvent(v.id, SaidNo)
	t.rec.Detail = wire.Cut(wire.RefusalDetail(v.id.String(), t.errorDetail(reason)), wire.MaxDetailBytes)
	if e.guarantee != shard.ExactlyOnce {
		e.ended = endFailed
	}
	t.gateFailed(i, e, wire.Cut(reason, wire.MaxErrorBytes), true)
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
	v.notBefore = 0
	t.setError(v, cause.Superseded, "what it was to judge has ended")
	t.rec = shard.Record{Verb: shard.VerbCancel, Detail: v.err}
	t.move(i, v, shard.StateCancelled, false)
}

// parseCheckResult parses a check task's result before format 3. It passes if it is true, or an object whose "passed"
// member is true. The optional "reason" member explains a failure.
func parseCheckResult(result []byte) (passed bool, reason string) {
	b := rawjson.SkipSpace(result)
	if len(b) == 0 || b[0] != '{' {
		return parseVerdictLiteral(b) == verdictYes, defaultRefusal
	}
	reason = defaultRefusal
	rawjson.EachMember(b, func(name string, value []byte) {
		switch name {
		case `"passed"`:
			passed = parseVerdictLiteral(value) == verdictYes
		case `"reason"`:
			if s, ok := rawjson.Unquote(value); ok {
				reason = s
			}
		}
	})
	return passed, reason
}

// defaultRefusal is the reason of a check that refuses a result without giving one.
const defaultRefusal = "the check refused it"

// maxQuotedBytes limits the part of an unreadable check result that its error quotes.
const maxQuotedBytes = 200

// ReadVerdict parses the result of a check task, as format 3 does. A verdict is one of:
//   - true or false;
//   - the word yes, no, true, false, pass, fail, passed or failed, in any case;
//   - an object with one of these in its member "passed" or "pass", an optional "reason", and no "error";
//   - a JSON string with one of these, bare or in a Markdown code fence.
//
// For anything else ok is false: the check neither passed nor refused the result.
func ReadVerdict(result []byte) (passed bool, reason string, ok bool) {
	text := strings.Trim(string(result), jsonSpace)
	if s, isText := rawjson.DecodeString([]byte(text)); isText {
		text = unfence(strings.Trim(s, jsonSpace))
	}
	says := verdictWord(text)
	if b := []byte(text); len(b) > 0 && b[0] == '{' && rawjson.Length(b) == len(b) {
		says, reason = verdictObject(b)
	}
	if says == verdictNo && reason == "" {
		reason = defaultRefusal
	}
	return says == verdictYes, reason, says != verdictUnknown
}

const jsonSpace = " \t\r\n"

func verdictWord(s string) verifyVerdict {
	b := []byte(strings.Trim(s, jsonSpace+`"*.!`))
	for i, c := range b { // ASCII only: Unicode's case tables change between releases of Go
		if 'A' <= c && c <= 'Z' {
			b[i] = c - 'A' + 'a'
		}
	}
	switch string(b) {
	case "true", "yes", "pass", "passed":
		return verdictYes
	case "false", "no", "fail", "failed":
		return verdictNo
	}
	return verdictUnknown
}

// verdictObject parses a verdict in the form of an object. Members that contradict each other are no verdict,
// and neither is an object that reports an error.
func verdictObject(b []byte) (says verifyVerdict, reason string) {
	found, broken := false, false
	rawjson.EachMember(b, func(name string, value []byte) {
		switch name {
		case `"passed"`, `"pass"`:
			if v := verdictWord(string(value)); !found {
				says, found = v, true
			} else if v != says {
				says = verdictUnknown
			}
		case `"error"`:
			switch strings.Trim(string(value), jsonSpace) {
			case "null", "false", `""`, "{}", "[]":
			default:
				broken = true
			}
		case `"reason"`:
			s, _ := rawjson.DecodeString(value)
			reason = singleLine(s)
		}
	})
	if broken {
		return verdictUnknown, ""
	}
	return says, reason
}

// unfence returns the content of a Markdown code fence, or else s. The fence must end the text, and only one
// line that ends in a colon may introduce it: a fence among other text may be a quotation of the checked result.
func unfence(s string) string {
	const fence = "```"
	intro, rest, _ := strings.Cut(s, fence)
	body, closed := strings.CutSuffix(rest, fence)
	intro = strings.Trim(intro, jsonSpace)
	if !closed || intro != "" && (!strings.HasSuffix(intro, ":") || strings.Contains(intro, "\n")) {
		return s
	}
	return strings.Trim(strings.TrimPrefix(strings.TrimPrefix(body, "json"), "JSON"), jsonSpace)
}

// singleLine replaces control characters with spaces, and trims the text.
func singleLine(s string) string {
	return strings.Trim(strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r <= 0x9f {
			return ' '
		}
		return r
	}, s), " ")
}

// lacksVerdict reports whether e is a check task for which result is no verdict.
func (t *Tasks) lacksVerdict(e *entry, result []byte) bool {
	if e.x == nil || e.x.Role != RoleCheck || t.journal.Rules < shard.Format3 {
		return false
	}
	_, _, ok := ReadVerdict(result)
	return !ok
}

// checkBroken fails the attempt of a check task whose result is no verdict, so that its retry policy applies.
// The checked task keeps waiting.
func (t *Tasks) checkBroken(i uint32, e *entry, c *Complete) shard.Outcome {
	reason := `the check returned no verdict; want true, false or {"passed": false, "reason": "…"}, got ` + singleLine(wire.Cut(string(c.Result), maxQuotedBytes))
	if len(c.Result) == 0 {
		reason += "nothing"
	}
	t.reopenIfLate(e, c)
	t.settle(e)
	t.setResult(e, wire.Clone(c.Result))
	t.rec = shard.Record{Verb: shard.VerbFail, Agent: c.Agent, Actor: c.Node, Epoch: c.Epoch, AssignedMillis: c.AssignedMillis,
		StartedMillis: c.StartedMillis, StolenFrom: wire.Cut(c.StolenFrom, wire.MaxNameBytes), ResultDigest: wire.Digest(c.Result), Detail: "no verdict"}
	t.endAttempt(e, c.Agent, c.Epoch, endFailed)
	t.setError(e, cause.CheckFailed, reason)
	t.failed(i, e, t.afterFailure(e, true), true)
	o := e.outcome(shard.OK, false)
	o.Detail = reason
	return o
}

// MaxEvalSetBytes limits [ResultVerdict.EvalSet].
const MaxEvalSetBytes = 128

// AdvisoryPrefix starts the EvalSet of a wrong verdict that is stored but is no evidence. It requires Format4.
// Nodes accept no eval set with this prefix.
const AdvisoryPrefix = "\x00advisory:"

// endingJudged is set in the ending byte of a task row that ends with a [ResultVerdict].
const endingJudged = 0x80

// ResultVerdict says whether the result of a completed task is correct.
type ResultVerdict struct {
	Correct bool
	EvalSet string // digest of the eval set that the task belongs to; empty: none
}

func (v *ResultVerdict) append(dst []byte) []byte {
	return wire.AppendString(wire.AppendBool(dst, v.Correct), v.EvalSet)
}

func (v *ResultVerdict) read(r *wire.Reader) { *v = ResultVerdict{r.Bool(), string(r.View())} }

// JudgeResult stores the verdict on a completed task. A task has one verdict: the same one again is a
// replay, and another one is rejected with [shard.Exists]. The task stays completed.
//
//codec:text Reason
type JudgeResult struct {
	ID shard.TaskID
	ResultVerdict
	By, Reason string
}

func (t *Tasks) judgeResult(c *JudgeResult) shard.Outcome {
	set, advisory := c.EvalSet, false
	if t.journal.Rules >= shard.Format4 {
		set, advisory = strings.CutPrefix(set, AdvisoryPrefix)
	}
	if len(c.By) > wire.MaxNameBytes || len(c.Reason) > wire.MaxErrorBytes || len(set) > MaxEvalSetBytes {
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the reason, the eval set or the caller name is too long"}
	}
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.verdict != nil && (*e.verdict == c.ResultVerdict || *e.verdict == ResultVerdict{c.Correct, set}):
		return e.outcome(shard.OK, true)
	case e.verdict != nil && *e.verdict != ResultVerdict{c.Correct, AdvisoryPrefix + set}: // an advisory one can be confirmed
		return e.outcome(shard.Exists, false)
	case e.state != shard.StateCompleted || e.ended != endCompleted || e.agent == "":
		return e.outcome(shard.BadState, false)
	case c.By == e.agent:
		return e.outcome(shard.SelfApproval, false)
	}
	detail, said := "wrong", SaidWrong
	if c.Correct {
		detail, said = "correct", SaidNothing
		if t.journal.Rules >= shard.Format5 {
			said = SaidCorrect
		}
	}
	if advisory {
		detail, said = "wrong (advisory)", SaidNothing
	}
	if set != "" {
		detail += " in eval set " + set
	}
	return t.storeVerdict(i, e, c, detail, said)
}

// inEvaluation reports whether a task belongs to a run of "quorate eval". A case that has a session of its own
// names the run at the start of its key.
func (v *specView) inEvaluation() bool {
	run, _, found := bytes.Cut(v.key, []byte(":"))
	return isEvalSession(v.session) || found && isEvalSession(run)
}

// isEvalSession reports whether a session has the name of a run of "quorate eval": eval- and 12 base32 characters.
func isEvalSession(session []byte) bool {
	id, ok := bytes.CutPrefix(session, []byte("eval-"))
	return ok && len(id) == 12 && len(bytes.Trim(id, "abcdefghijklmnopqrstuvwxyz234567")) == 0
}

// storeVerdict stores and records a verdict. It emits an event unless said is SaidNothing.
func (t *Tasks) storeVerdict(i uint32, e *entry, c *JudgeResult, detail string, said Said) shard.Outcome {
	if i == 0 { // reload from the checkpoint
		i, e = t.keep(e)
	}
	previous := e.verdict
	e.verdict, e.updated = &ResultVerdict{c.Correct, c.EvalSet}, t.now
	t.touch(i, e)
	t.rec = shard.Record{Verb: shard.VerbVerdict, Agent: e.agent, Actor: c.By, Epoch: e.epoch, Detail: detail, Evidence: t.reason(e, c.Reason)}
	t.record(e, e.state, e.state)
	if said != SaidNothing {
		t.emitEvent(e, e.state, e.agent, false)
		v := &t.events[len(t.events)-1]
		v.Said, v.Millis, v.Verdict = said, e.completed, e.verdict
		if c.Withdrawn() {
			v.Verdict = previous
		}
	}
	return e.outcome(shard.OK, false)
}

// excused reports whether the change in t.rec ends an attempt for a reason that is not the agent's fault.
func (t *Tasks) excused(e *entry) bool {
	switch t.rec.Verb {
	case shard.VerbCancel, shard.VerbRelease, shard.VerbSuspend, shard.VerbHold, shard.VerbClusterRestored:
		return true
	}
	return e.x != nil && e.x.Cancel && e.state != shard.StateCompleted // the agent was told to stop
}
