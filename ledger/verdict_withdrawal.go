package ledger

import "strings"

// A result that was scored by mistake says nothing about its agent. Deleting only the verdict would leave a
// completion, which counts as good, so a withdrawal removes the result from the evidence altogether. The
// task keeps a marker in place of its verdict, so that the result is neither removed twice nor judged again.

const kindWithdrawVerdict kind = 97 // since Format4

// withdrawnVerdict is the marker. Nodes accept no eval set with this name.
var withdrawnVerdict = ResultVerdict{EvalSet: "\x00withdrawn"}

// Withdrawn reports whether v stands for a verdict that was withdrawn.
func (v *ResultVerdict) Withdrawn() bool { return *v == withdrawnVerdict }

// WithdrawVerdict withdraws the verdict on a task. It is a replay if the task has none.
type WithdrawVerdict struct {
	ID         TaskID
	By, Reason string
}

func (*WithdrawVerdict) kind() kind { return kindWithdrawVerdict }

// Append implements Command.
func (c *WithdrawVerdict) Append(dst []byte) []byte {
	return appendString(appendString(append(appendHead(dst, kindWithdrawVerdict), c.ID[:]...), c.By), c.Reason)
}

func (c *WithdrawVerdict) read(r *reader) {
	r.fixed(c.ID[:])
	c.By, c.Reason = r.string(), r.text()
}

func (t *Tasks) withdrawVerdict(c *WithdrawVerdict) Outcome {
	i, e := t.find(c.ID)
	switch {
	case len(c.By) > maxNameBytes || len(c.Reason) > maxErrorBytes:
		return Outcome{Code: Invalid, ID: c.ID, Detail: "the reason or the caller name is too long"}
	case e == nil:
		return Outcome{Code: NotFound, ID: c.ID}
	case e.verdict == nil || e.verdict.Withdrawn():
		return e.outcome(OK, true)
	case strings.HasPrefix(e.verdict.EvalSet, AdvisoryPrefix):
		return t.storeVerdict(i, e, &JudgeResult{c.ID, withdrawnVerdict, c.By, c.Reason}, "withdrawn, was advisory", SaidCorrectWithdrawn)
	case e.verdict.Correct:
		return t.storeVerdict(i, e, &JudgeResult{c.ID, withdrawnVerdict, c.By, c.Reason}, "withdrawn, was correct", SaidCorrectWithdrawn)
	}
	return t.storeVerdict(i, e, &JudgeResult{c.ID, withdrawnVerdict, c.By, c.Reason}, "withdrawn, was wrong", SaidWrongWithdrawn)
}
