package task

import (
	"strings"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A result that was scored by mistake says nothing about its agent. Deleting only the verdict would leave a
// completion, which counts as good, so a withdrawal removes the result from the evidence altogether. The
// task keeps a marker in place of its verdict, so that the result is neither removed twice nor judged again.

// withdrawnVerdict is the marker. Nodes accept no eval set with this name.
var withdrawnVerdict = ResultVerdict{EvalSet: "\x00withdrawn"}

// Withdrawn reports whether v stands for a verdict that was withdrawn.
func (v *ResultVerdict) Withdrawn() bool { return *v == withdrawnVerdict }

// WithdrawVerdict withdraws the verdict on a task. It is a replay if the task has none.
//
//codec:text Reason
type WithdrawVerdict struct {
	ID         shard.TaskID
	By, Reason string
}

func (t *Tasks) withdrawVerdict(c *WithdrawVerdict) shard.Outcome {
	i, e := t.find(c.ID)
	switch {
	case len(c.By) > wire.MaxNameBytes || len(c.Reason) > wire.MaxErrorBytes:
		return shard.Outcome{Code: shard.Invalid, ID: c.ID, Detail: "the reason or the caller name is too long"}
	case e == nil:
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	case e.verdict == nil || e.verdict.Withdrawn():
		return e.outcome(shard.OK, true)
	case strings.HasPrefix(e.verdict.EvalSet, AdvisoryPrefix):
		return t.storeVerdict(i, e, &JudgeResult{c.ID, withdrawnVerdict, c.By, c.Reason}, "withdrawn, was advisory", SaidCorrectWithdrawn)
	case e.verdict.Correct:
		return t.storeVerdict(i, e, &JudgeResult{c.ID, withdrawnVerdict, c.By, c.Reason}, "withdrawn, was correct", SaidCorrectWithdrawn)
	}
	return t.storeVerdict(i, e, &JudgeResult{c.ID, withdrawnVerdict, c.By, c.Reason}, "withdrawn, was wrong", SaidWrongWithdrawn)
}
