package tasks

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxVerdictReason limits the reason of a verdict, in bytes.
const maxVerdictReason = 4 << 10

var _ = ops.Declare(Ops, "judge_task", "POST /v1/tasks/{id}/verdict", "Judge the result of a completed task. A wrong result counts as a failure of its agent. A task has one verdict; repeating it changes nothing.",
	ops.Submit, ops.OfTask("ID"), ops.WithID((*Tasks).JudgeTask), ops.Client("JudgeTask"), ops.Decoder(decodeVerdict))

// decodeVerdict requires the field correct, whose absence must not count against an agent.
func decodeVerdict(b []byte, into *api.TaskVerdict) error {
	var in struct {
		api.TaskVerdict
		Correct *bool `json:"correct"`
	}
	if err := ops.DecodeStrict(b, &in); err != nil {
		return err
	}
	if in.Correct == nil {
		return problem.Invalid("a verdict requires correct: true or false")
	}
	*into = in.TaskVerdict
	into.Correct = *in.Correct
	return nil
}

// JudgeTask stores the verdict on a completed task's result.
func (n *Tasks) JudgeTask(ctx context.Context, id string, v api.TaskVerdict) (api.Task, error) {
	caller := api.CallerOf(ctx)
	tid, by, err := n.taskAndCaller(ops.As(ctx, v.By), id)
	switch {
	case err != nil:
		return api.Task{}, err
	case len(v.Reason) > maxVerdictReason || len(v.EvalSet) > task.MaxEvalSetBytes:
		return api.Task{}, problem.Invalid(fmt.Sprintf("reason must not exceed %d bytes, and eval_set %d", maxVerdictReason, task.MaxEvalSetBytes))
	case text.Name(v.EvalSet) != nil:
		return api.Task{}, problem.Invalid(fmt.Sprintf("eval_set %q must be a digest or a name", v.EvalSet))
	}
	if err := n.RequireFormat(ctx, ledger.Format3, "a verdict"); err != nil {
		return api.Task{}, err
	}
	t, err := n.readTask(ctx, tid)
	if err != nil {
		return api.Task{}, err
	}
	if t.State != ledger.StateCompleted.String() { // checked here too, because until then its agent can change
		return api.Task{}, refusedVerdict(ledger.Outcome{Code: ledger.BadState}, &t)
	}
	if mayBeAgent(&caller, t.AgentID) {
		return api.Task{}, refusedVerdict(ledger.Outcome{Code: ledger.SelfApproval}, &t)
	}
	c := &task.JudgeResult{ID: tid, ResultVerdict: task.ResultVerdict{Correct: v.Correct, EvalSet: v.EvalSet}, By: by, Reason: spec.SanitizeText(v.Reason)}
	onlyAgent := caller.Proven() && spec.SubmitsAsAgent(caller.Roles)
	if !v.Correct && onlyAgent && n.FormatOf(spec.ControlShard) >= ledger.Format4 {
		c.EvalSet = task.AdvisoryPrefix + c.EvalSet // an agent must not be able to revoke its competitor
	}
	if _, err := n.Commit(ctx, tid.Shard(), c, func(o ledger.Outcome) *api.Error { return refusedVerdict(o, &t) }); err != nil {
		return api.Task{}, err
	}
	t.Verdict = renderVerdict(&c.ResultVerdict)
	return t, nil
}

// PrepareWithdrawal checks that the caller may withdraw a task's verdict. It returns the task, and a function
// that commits the withdrawal.
func (n *Tasks) PrepareWithdrawal(ctx context.Context, id, reason string) (t api.Task, commit func() error, err error) {
	tid, by, err := n.taskAndCaller(ctx, id)
	if err != nil {
		return t, nil, err
	}
	if err := n.RequireFormat(ctx, ledger.Format4, "withdrawing a verdict"); err != nil {
		return t, nil, err
	}
	if t, err = n.readTask(ctx, tid); err != nil {
		return t, nil, err
	}
	if t.Verdict != nil && mayBeAgent(new(api.CallerOf(ctx)), t.AgentID) {
		return t, nil, refusedVerdict(ledger.Outcome{Code: ledger.SelfApproval}, &t)
	}
	return t, func() error {
		c := &task.WithdrawVerdict{ID: tid, By: by, Reason: spec.SanitizeText(reason)}
		_, err := n.Commit(ctx, tid.Shard(), c, func(o ledger.Outcome) *api.Error { return refusedVerdict(o, &t) })
		return err
	}, nil
}

// mayBeAgent reports whether the caller is the agent, or has a worker's token that can act as it.
func mayBeAgent(c *api.Caller, agent string) bool {
	return c.Name == agent || c.Proven() && slices.Contains(c.Roles, api.RoleAgent) && !slices.Contains(c.Roles, api.RoleAdmin) && c.SpeaksFor(agent)
}

func refusedVerdict(o ledger.Outcome, t *api.Task) *api.Error {
	switch o.Code {
	case ledger.BadState:
		return problem.NoResultToJudge.Errorf("task %s is %s, and has no result of an agent to judge", t.TaskID, t.State)
	case ledger.Exists:
		return problem.AlreadyJudged.Errorf("task %s already has a different verdict, or one that was withdrawn", t.TaskID)
	case ledger.SelfApproval:
		return problem.OwnVerdict.Errorf("the caller can act as agent %s, which produced the result of task %s", t.AgentID, t.TaskID)
	}
	return problem.Refused(o, o.ID)
}

func renderVerdict(v *task.ResultVerdict) *api.TaskVerdict {
	if v == nil || v.Withdrawn() {
		return nil
	}
	return &api.TaskVerdict{Correct: v.Correct, EvalSet: strings.TrimPrefix(v.EvalSet, task.AdvisoryPrefix)}
}
