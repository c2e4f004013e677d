package ledger

// Since Format3.
const kindJudgeResult kind = 80

// MaxEvalSetBytes limits [ResultVerdict.EvalSet].
const MaxEvalSetBytes = 128

// endingJudged is set in the ending byte of a task row that ends with a [ResultVerdict].
const endingJudged = 0x80

// ResultVerdict says whether the result of a completed task is correct.
type ResultVerdict struct {
	Correct bool
	EvalSet string // digest of the eval set that the task belongs to; empty: none
}

func (v *ResultVerdict) append(dst []byte) []byte {
	return appendString(appendBool(dst, v.Correct), v.EvalSet)
}

func (v *ResultVerdict) read(r *reader) { *v = ResultVerdict{r.bool(), string(r.view())} }

// JudgeResult stores the verdict on a completed task. A task has one verdict: the same one again is a
// replay, and another one is rejected with [Exists]. The task stays completed.
type JudgeResult struct {
	ID TaskID
	ResultVerdict
	By, Reason string
}

func (*JudgeResult) kind() kind { return kindJudgeResult }

// Append implements Command.
func (c *JudgeResult) Append(dst []byte) []byte {
	dst = c.ResultVerdict.append(append(appendHead(dst, kindJudgeResult), c.ID[:]...))
	return appendString(appendString(dst, c.By), c.Reason)
}

func (c *JudgeResult) read(r *reader) {
	r.fixed(c.ID[:])
	c.ResultVerdict.read(r)
	c.By, c.Reason = r.string(), r.text()
}

func (t *Tasks) judgeResult(c *JudgeResult) Outcome {
	if len(c.By) > maxNameBytes || len(c.Reason) > maxErrorBytes || len(c.EvalSet) > MaxEvalSetBytes {
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the reason, the eval set or the caller name is too long"}
	}
	i, e := t.find(c.ID)
	switch {
	case e == nil:
		return Outcome{Code: NotFound, ID: c.ID}
	case e.verdict != nil && *e.verdict == c.ResultVerdict:
		return e.outcome(OK, true)
	case e.verdict != nil:
		return e.outcome(Exists, false)
	case e.state != StateCompleted || e.ended != endCompleted || e.agent == "":
		return e.outcome(BadState, false)
	case c.By == e.agent:
		return e.outcome(SelfApproval, false)
	}
	if i == 0 { // reload from the checkpoint
		i, e = t.keep(e)
	}
	e.verdict, e.updated = &ResultVerdict{c.Correct, c.EvalSet}, t.now
	t.touch(i, e)
	detail := "wrong"
	if c.Correct {
		detail = "correct"
	}
	if c.EvalSet != "" {
		detail += " in eval set " + c.EvalSet
	}
	t.rec = Record{Verb: VerbVerdict, Agent: e.agent, Actor: c.By, Epoch: e.epoch, Detail: detail, Evidence: t.reason(e, c.Reason)}
	t.record(e, e.state, e.state)
	if !c.Correct {
		t.emitEvent(e, e.state, e.agent, false)
		v := &t.events[len(t.events)-1]
		v.Said, v.Millis = SaidWrong, e.completed
	}
	return e.outcome(OK, false)
}

// excused reports whether the change in t.rec ends an attempt for a reason that is not the agent's fault.
func (t *Tasks) excused(e *entry) bool {
	switch t.rec.Verb {
	case VerbCancel, VerbRelease, VerbSuspend, VerbHold, VerbClusterRestored:
		return true
	}
	return e.x != nil && e.x.Cancel && e.state != StateCompleted // the agent was told to stop
}
