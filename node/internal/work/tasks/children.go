package tasks

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Child is the decision about a task that a step asks for. Exactly one of Command, Existing and Error is set.
type Child struct {
	Command   ledger.Command // the Submit or Declare that creates it
	Existing  ledger.TaskID  // the task that has its idempotency key
	Error     *api.Error
	Effect    bool // it is exactly_once
	Cancelled bool // the state of Existing

	RolledBack ledger.TaskID // the task that has its key, whatever its request, if that task is rolled back
}

// Rejected reports whether the child was permanently rejected, by a rule or because its key belongs to another request.
// Any other error is a malformed request, or is temporary.
func (c *Child) Rejected() bool { return rejectsChild(c.Error) }

func rejectsChild(e *api.Error) bool {
	if e == nil || e.Retry != api.RetryNo {
		return false
	}
	conflicts := e.Code == ledger.KeyReused.String() || e.Code == ledger.CustomerDiffers.String()
	return conflicts || e.Status == http.StatusForbidden || e.Code == ledger.ComplianceRefused.String()
}

// SubmitChildren is like [Tasks.Submit], but leaves the creation of the tasks to commit, because the parent's shard
// creates them under the parent's lease. If a new child is malformed, it returns its index without calling commit.
// salted says that the parent's digests are salted; those of its children then are too.
func (n *Tasks) SubmitChildren(ctx context.Context, specs []api.TaskSpec, salted bool, commit func([]Child) error) (malformed int, err error) {
	keyowner.Reroute(ctx, n.Router, func() bool {
		malformed, err = n.submitChildrenOnce(ctx, specs, salted, func(children []Child) error {
			if slices.ContainsFunc(children, func(c Child) bool { return problem.IsKeyMoved(c.Error) }) {
				return problem.KeyMoved()
			}
			return commit(children)
		})
		return problem.IsKeyMoved(problem.FromOrNil(err))
	})
	return malformed, err
}

func (n *Tasks) submitChildrenOnce(ctx context.Context, specs []api.TaskSpec, salted bool, commit func([]Child) error) (int, error) {
	b, err := n.newBuilder(ctx, len(specs), "children")
	if err != nil {
		return -1, err
	}
	b.owners = n.ownersOf(ctx, specs)
	b.child, b.salted = true, salted
	b.traceparent = "" // a child inherits its parent's trace, not the request's
	children, malformed := make([]Child, len(specs)), -1
	n.admit(ctx, admission{
		operation: "submit",
		size:      len(specs),
		fleet:     func(i int) string { return specs[i].FleetID },
		build: func(i int) (ledger.Command, *task.Ruled, *api.Error) {
			c, ruled, e := n.checkedCommand(ctx, &b, new(task.Submit), &specs[i], i, nil)
			children[i].Effect = c != nil && spec.DeclaredSpec(c).Guarantee == ledger.ExactlyOnce
			return c, ruled, e
		},
		aborts: func(i int, c ledger.Command, e *api.Error) bool {
			if rejectsChild(e) || n.mayRepeat(ctx, c, e) {
				return false
			}
			malformed, err = i, e
			return true
		},
		compareFirst: true,
		verdict: func(i int, c ledger.Command, a route.CommandResult) api.SubmitVerdict {
			return n.foundChild(ctx, &children[i], c, a)
		},
		commit: func(cmds []ledger.Command, verdicts []api.SubmitVerdict) {
			for i := range children {
				children[i].Command, children[i].Error = cmds[i], verdicts[i].Error
			}
			err = commit(children)
			for i := range verdicts {
				verdicts[i].Error = cmp.Or(verdicts[i].Error, problem.FromOrNil(err))
			}
		},
	})
	return malformed, err
}

// foundChild completes the decision about a child whose idempotency key is in use.
func (n *Tasks) foundChild(ctx context.Context, child *Child, c ledger.Command, a route.CommandResult) api.SubmitVerdict {
	v := n.existingChild(ctx, c, a)
	if a.Outcome.State == ledger.StateRolledBack {
		child.RolledBack = a.Outcome.ID
	}
	if v.Error == nil {
		child.Existing, child.Cancelled = a.Outcome.ID, a.Outcome.State == ledger.StateCancelled
	}
	return v
}

// ChildRequest holds the arguments of [Tasks.SubmitChildren] for one child.
type ChildRequest struct {
	Ctx    context.Context
	Spec   api.TaskSpec
	Salted bool
}

// SubmitChildrenOfMany is like [Tasks.SubmitChildren] for children of different parents. A malformed child or a moved key
// is only that child's Error. commit sets the Error of each child that it fails to create. It is not called if the request
// as a whole is invalid.
func (n *Tasks) SubmitChildrenOfMany(ctx context.Context, requests []ChildRequest, commit func([]Child)) {
	b, err := n.newBuilder(ctx, len(requests), "children")
	if err != nil {
		return
	}
	b.owners = keyowner.Find(ctx, n.Router, len(requests), func(i int) (string, string) { return requests[i].Spec.FleetID, requests[i].Spec.IdempotencyKey })
	b.child = true
	b.traceparent = ""
	children := make([]Child, len(requests))
	n.admit(ctx, admission{
		operation: "submit",
		size:      len(requests),
		fleet:     func(i int) string { return requests[i].Spec.FleetID },
		build: func(i int) (ledger.Command, *task.Ruled, *api.Error) {
			r := &requests[i]
			b.by = api.CallerOf(r.Ctx).Name
			b.salted = r.Salted
			c, ruled, e := n.checkedCommand(r.Ctx, &b, new(task.Submit), &r.Spec, i, nil)
			children[i].Effect = c != nil && spec.DeclaredSpec(c).Guarantee == ledger.ExactlyOnce
			return c, ruled, e
		},
		compareFirst: true,
		verdict: func(i int, c ledger.Command, a route.CommandResult) api.SubmitVerdict {
			return n.foundChild(requests[i].Ctx, &children[i], c, a)
		},
		commit: func(cmds []ledger.Command, verdicts []api.SubmitVerdict) {
			for i := range children {
				children[i].Command, children[i].Error = cmds[i], verdicts[i].Error
			}
			commit(children)
			for i := range verdicts {
				verdicts[i].Error = children[i].Error
			}
		},
	})
}

// CheckUndo returns the command of an undo task of parent, if the checks and rules for a child admit it. Like every hook,
// the task is exempt from quotas, and the rules' decision is recorded before its lease.
func (n *Tasks) CheckUndo(ctx context.Context, parent ledger.TaskID, s api.TaskSpec, salted bool) (ledger.Command, error) {
	b, err := n.newBuilder(ctx, 1, "children")
	if err != nil {
		return nil, err
	}
	b.owners = n.ownersOf(ctx, nil) // no task is created yet
	b.child, b.salted, b.keyless = true, salted, parent.Shard()
	c, ruled, e := n.checkedCommand(ctx, &b, new(task.Submit), &s, 0, nil)
	if e == nil {
		return c, nil
	}
	if ruled != nil {
		ruled.ID = parent
		if a := n.Do(ctx, parent.Shard(), []ledger.Command{ruled})[0]; a.Err != nil {
			return nil, a.Err
		}
	}
	return nil, e
}

// mayRepeat reports whether the key of a child that failed a check with e may belong to a stored task.
func (n *Tasks) mayRepeat(ctx context.Context, c ledger.Command, e *api.Error) (found bool) {
	var r rules.Rulings
	r.Add(0, c, nil, e)
	n.rules.ReplayStored(ctx, &r, func(int, ledger.Command, route.CommandResult) { found = true })
	return found
}

// existingChild returns the verdict on a child whose idempotency key is in use. Requests are compared by meaning, and
// without their parents and sessions.
func (n *Tasks) existingChild(ctx context.Context, c ledger.Command, a route.CommandResult) api.SubmitVerdict {
	v := submitVerdict(c, a)
	if a.Err == nil && a.Outcome.Code != ledger.CustomerDiffers {
		if err := n.checkAttachment(ctx, spec.DeclaredSpec(c), a.Outcome.ID); err != nil {
			return api.SubmitVerdict{Error: problem.From(err)}
		}
	}
	if a.Err != nil || a.Outcome.Code != ledger.KeyReused {
		return v
	}
	if acceptsChild(ctx, a.Outcome.ID) {
		v.Error, v.Replayed = nil, true
		return v
	}
	q := compareRequest{ID: a.Outcome.ID, Command: c.Append(nil), Child: true}
	switch r, err := route.OnLeader(ctx, n.Router, q.ID.Shard(), route.MethodMatchesKey, q, n.compareLocal); {
	case err != nil:
		v.Error = problem.From(err)
	case r.Same:
		v.Error, v.Replayed = nil, true
	case r.LostHistory:
		v.Error.Detail += ": " + r.Differs + " differs; that child ran in lost history, before a restore, so check its outcome before you repeat its work"
	default:
		v.Error.Detail += ": " + r.Differs + " differs"
	}
	return v
}
