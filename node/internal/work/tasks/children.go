package tasks

import (
	"cmp"
	"context"
	"net/http"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Child is the decision about a task that a step asks for. Exactly one of Command, Existing and Error is set.
type Child struct {
	Command  ledger.Command // the Submit or Declare that creates it
	Existing ledger.TaskID  // the task that has its idempotency key
	Error    *api.Error
	Effect   bool // it is exactly_once
}

// Rejected reports whether the child was permanently rejected, by a rule or because its key belongs to another request.
// Any other error is a malformed request, or is temporary.
func (c *Child) Rejected() bool {
	e := c.Error
	return e != nil && e.Retry == api.RetryNo && (e.Status == http.StatusForbidden || e.Code == ledger.KeyReused.String() || e.Code == ledger.ComplianceRefused.String())
}

// SubmitChildren is like [Tasks.Submit], but leaves the creation of the tasks to commit, because the parent's shard
// creates them under the parent's lease. If a spec is malformed, it returns its index without calling commit.
// salted says that the parent's digests are salted; those of its children then are too.
func (n *Tasks) SubmitChildren(ctx context.Context, specs []api.TaskSpec, salted bool, commit func([]Child) error) (int, error) {
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return -1, e
	}
	children := make([]Child, len(specs))
	cmds, verdicts := make([]ledger.Command, len(specs)), make([]api.SubmitVerdict, len(specs))
	now, serial := n.LedgerMillis(), n.Random()>>1
	var rulings rules.Rulings
	for i := range specs {
		c, ruled, err := n.taskCommand(new(ledger.Submit), &specs[i], by, now, 0, serial+uint64(i), origin{child: true, salted: salted})
		if err == nil {
			err = n.admissible(ctx, c)
		}
		if children[i].Error = err; err != nil && !children[i].Rejected() {
			return i, err
		}
		if rulings.Add(i, c, ruled, err); ruled == nil && err == nil && specs[i].IdempotencyKey != "" {
			rulings.Asked = append(rulings.Asked, rules.Asked{I: i, Cmd: c}) // an equivalent request may have another digest
		}
		if verdicts[i].Error = err; err == nil {
			cmds[i] = c
		}
		children[i].Effect = c != nil && spec.DeclaredSpec(c).Guarantee == ledger.ExactlyOnce
	}
	view := viewOfTasks(specs, cmds, verdicts)
	defer n.finishBatch(ctx, n.applyQuotas(ctx, &rulings, view), view)
	n.rules.ReplayStored(ctx, &rulings, func(i int, c ledger.Command, a route.CommandResult) {
		verdicts[i], cmds[i] = n.existingChild(ctx, c, a), nil
		children[i].Existing = a.Outcome.ID
	})
	n.rules.RecordRulings(ctx, rulings, func(i int, err *api.Error) { verdicts[i].Error, cmds[i] = err, nil })
	for i := range children {
		if children[i].Command, children[i].Error = cmds[i], verdicts[i].Error; verdicts[i].Error != nil {
			children[i].Existing = ledger.TaskID{}
		}
	}
	err := commit(children)
	for i := range verdicts {
		verdicts[i].Error = cmp.Or(verdicts[i].Error, problem.FromOrNil(err))
	}
	n.Counters.Submitted.Add(float64(len(specs)))
	return -1, err
}

// existingChild returns the verdict on a child whose idempotency key is in use. Requests are compared by meaning, and
// without their parents and sessions.
func (n *Tasks) existingChild(ctx context.Context, c ledger.Command, a route.CommandResult) api.SubmitVerdict {
	v := submitVerdict(c, a)
	if a.Err != nil || a.Outcome.Code != ledger.KeyReused {
		return v
	}
	q := compareRequest{ID: a.Outcome.ID, Command: c.Append(nil), Child: true}
	switch r, err := route.OnLeader(ctx, n.Router, q.ID.Shard(), route.MethodMatchesKey, q, n.compareLocal); {
	case err != nil:
		v.Error = problem.From(err)
	case r.Same:
		v.Error, v.Replayed = nil, true
	default:
		v.Error.Detail += ": " + r.Differs + " differs"
	}
	return v
}

// mayApproveChild returns an error if the approver submitted a task whose steps led to t. Otherwise a submitter could
// approve their own request by having a handler make it.
func (n *Tasks) mayApproveChild(ctx context.Context, id ledger.TaskID, t api.Task, by string) (err error) {
	for t.CreatedByStep {
		if t, err = n.parentOf(ctx, id, t); err != nil {
			return err
		}
		if ledger.SameActor(t.SubmittedBy, by) {
			e := problem.Refused(ledger.Outcome{Code: ledger.SelfApproval}, id)
			e.Detail = "task " + id.String() + " cannot be approved by the submitter of its parent " + t.TaskID
			return e
		}
	}
	return nil
}

// parentOf returns the parent of t, an ancestor of task id. If retention has deleted the parent, the result has only
// the fields that its audit record shows.
func (n *Tasks) parentOf(ctx context.Context, id ledger.TaskID, t api.Task) (api.Task, error) {
	parent, err := n.Task(ctx, t.ParentTaskID, 0)
	if !isNotFound(err) {
		return parent, err
	}
	r, err := n.audit.Submission(ctx, t.ParentTaskID)
	if err != nil {
		return parent, err
	}
	if r == nil {
		e := problem.Refused(ledger.Outcome{Code: ledger.SelfApproval}, id)
		e.Detail = "task " + id.String() + " cannot be approved, because the submitter of its parent " + t.ParentTaskID + " is no longer known"
		return parent, e.WithHint("reject the task and submit it again")
	}
	parent = api.Task{TaskID: r.TaskID}
	parent.SubmittedBy, parent.ParentTaskID, parent.CreatedByStep = r.Actor, r.ParentTaskID, r.ParentTaskID != ""
	return parent, nil
}
