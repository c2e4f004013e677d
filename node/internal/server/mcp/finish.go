package mcp

import (
	"context"
	"encoding/json"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

type finishArgs struct {
	Lease      string          `json:"lease"`
	Outcome    string          `json:"outcome"`
	Result     json.RawMessage `json:"result"`
	Error      string          `json:"error"`
	NotDone    bool            `json:"not_done"`
	RetryAfter float64         `json:"retry_after_seconds"`
}

// verdicts maps the outcomes of finish_task to those of a settlement.
var verdicts = map[string]string{
	"done": api.VerdictComplete, "failed": api.VerdictFail, "not_done": api.VerdictFail,
	"unknown": api.VerdictUnknown, "release": api.VerdictRelease,
}

func (s *server) finish(ctx context.Context, in *finishArgs) (any, error) {
	l, err := readLease(in.Lease)
	if err != nil {
		return nil, err
	}
	verdict := verdicts[in.Outcome]
	if verdict == "" {
		return nil, problem.BadParameter.Errorf("invalid outcome %.40q: use done, failed, not_done, unknown or release", in.Outcome)
	}
	v, err := agents.SettleTask(ctx, s.table, api.Settlement{TaskID: l.task, AgentID: l.agent, Epoch: l.epoch, Verdict: verdict,
		Result: in.Result, Error: text.Redact(in.Error), NotDone: in.NotDone || in.Outcome == "not_done", RetryAfterSeconds: in.RetryAfter})
	if v.Error != nil {
		return nil, withStopHint(v.Error)
	} else if err != nil {
		return nil, err
	}
	out := toolOutput{State: v.State, Why: v.Reason}
	if out.State != "completed" {
		out.Next = "stop working on it; await_task shows what happens next"
		if t, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: l.task}); err == nil { // the settlement stands even if this read fails
			out.State, out.Next = t.State, afterAttempt(&t, verdict == api.VerdictComplete && out.Why == "")
		}
		out.TaskID = l.task
	}
	return out, nil
}

// nextIfUnknown is the instruction for a task in state unknown.
const nextIfUnknown = "it may have happened: do not do it again, even with another key. Its verifier or a person will check; tell your user"

// afterAttempt returns the instruction for the agent that just held t. The argument accepted is true if that
// agent delivered a result that no gate has rejected yet.
func afterAttempt(t *api.Task, accepted bool) string {
	switch {
	case t.CompletedAt != nil:
		return "the task has ended and is not retried"
	case t.State == "rolling_back":
		return "it is being rolled back: do not do it again"
	case accepted && t.CheckTaskID != "":
		return "another agent checks your result; await_task shows the decision"
	case t.State == "unknown":
		return nextIfUnknown
	case t.SelfLeased:
		return "your lease has ended. To try again, call declare_effect with the same key and act only on go"
	}
	return "your lease has ended: stop working on it. The task returns to the queue for any capable agent"
}
