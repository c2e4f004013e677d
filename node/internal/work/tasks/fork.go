package tasks

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Fork submits a copy of a task that has the steps before r.FromStep. The copy is admitted like any task of the caller.
func (n *Tasks) Fork(ctx context.Context, id string, r api.ForkRequest) (api.Task, error) {
	source, err := n.TaskID(id)
	if err != nil {
		return api.Task{}, err
	}
	if err := n.RequireFormat(ctx, ledger.Format4, "a fork"); err != nil {
		return api.Task{}, err
	}
	t, err := n.readTask(ctx, source)
	if err != nil {
		return api.Task{}, err
	}
	if t.Role != "" || t.SelfLeased || api.ExactlyOnce(t.Guarantee) {
		return api.Task{}, problem.InvalidStep.Errorf("task %s is an effect, a declared action or a hook, which cannot be forked", id).
			WithHint("fork the task that called it, or submit a new task")
	}
	if err := n.checkChoice(ctx, source, RetryChoice{FromStep: r.FromStep, Force: r.Force}); err != nil {
		return api.Task{}, err
	}
	if err := n.checkCallbacks(ctx, rewindQuery{ID: source, FromStep: r.FromStep, Fork: true}, r.Force); err != nil {
		return api.Task{}, err
	}
	s := requestOf(&t)
	if t.ReadyAt == nil { // it has never passed its dependencies
		s.After, s.OnDependencyFailure = t.After, t.OnDependencyFailure
	}
	request := sha256.Sum256(stable.Appendf(source[:], "%q %q", r.FromStep, cmp.Or(r.Key, fmt.Sprint(n.Random()))))
	// The ledger copies within one shard, and a request that is repeated after growth must get the same key.
	for i := 0; i == 0 || !n.Growth().Generations.AlwaysOwns(source.Shard(), s.FleetID, s.IdempotencyKey); i++ {
		s.IdempotencyKey = fmt.Sprintf("fork-%x-%d", request[:16], i)
	}
	if t.RunKey != "" {
		ctx = allowKeyed(ctx)
	}
	held, e := n.ProvenanceIn(ctx, t.FleetID)
	if e != nil {
		return api.Task{}, e
	}
	p := CallerProvenance(ctx)
	p.Ancestors = held.Ancestors // before the original, so that the creator's root pays
	p.Customer = held.Customer
	if _, err := n.inherit(ctx, &p, source, t.FleetID, true); err != nil {
		return api.Task{}, err
	}
	if creator, err := ledger.ParseTaskID(api.CreatorOf(ctx)); err == nil && slices.Contains(p.Ancestors, creator) {
		p.Ancestors = append(p.Ancestors, creator) // a second time; see independentFork
	}
	verdicts, err := n.SubmitWithin(WithProvenance(ctx, &p), []api.TaskSpec{s}, func(_ int, command ledger.Command) ledger.Command {
		return &task.Fork{Source: source, Continuations: uint32(t.Continuations), Step: r.FromStep, Task: command.Append(nil)}
	})
	if err != nil {
		return api.Task{}, err
	}
	if e := verdicts[0].Error; e != nil {
		return api.Task{}, e
	}
	return n.Task(ctx, verdicts[0].TaskID, 0)
}

// requestOf returns a request for a task like t, without t's times and its links to other tasks.
func requestOf(t *api.Task) api.TaskSpec {
	s := t.TaskSpec
	s.Deadline, s.NotBefore, s.After, s.OnDependencyFailure, s.ParentTaskID = nil, nil, nil, "", ""
	s.Customer = "" // it is inherited
	if s.Affinity == "" {
		s.AffinityWaitSeconds = 0
	}
	if !t.ExplicitRetries && spec.HasDefaultValues(s.RetryPolicy) {
		s.RetryPolicy = nil
	}
	return s
}

// CheckInput returns an error unless the rules would admit a task with another input on its present terms.
func (n *Tasks) CheckInput(ctx context.Context, id ledger.TaskID, input json.RawMessage) error {
	t, err := n.readTask(ctx, id)
	if err != nil {
		return err
	}
	b, err := n.newBuilder(ctx, 1, "tasks")
	if err != nil {
		return err
	}
	s := requestOf(&t)
	s.Input, s.Gate = input, nil
	if t.RunKey != "" && t.ForkedFrom == "" { // the input is a state, and rules judge messages
		if _, e := n.ParseSpec(&s, b.now); e != nil {
			return e
		}
		return nil
	}
	b.by, b.keyless = t.SubmittedBy, id.Shard()
	b.owners = n.ownersOf(ctx, nil) // no task is created
	b.inherited.provenance = new(originOfTask(&t)).Encode()
	c, ruled, e := n.taskCommand(&b, new(task.Submit), &s, 0, nil)
	if ruled != nil {
		ruled.ID = id
		if a := n.Do(ctx, id.Shard(), []ledger.Command{ruled})[0]; a.Err != nil {
			return a.Err
		}
	}
	if e == nil {
		e = n.checkGrant(ctx, c, &s)
	}
	if e != nil {
		return e
	}
	if d, ok := c.(*task.Declare); ok && (int(d.Terms.Approvers) > t.ApproversNeeded || spec.DeclaredSpec(c).Guarantee.String() != t.Guarantee) {
		return problem.InvalidStep.Errorf("rule %s requires more approvals or a higher guarantee for the new input", d.Terms.Rule).
			WithHint("pass the input to a detached child instead")
	}
	return nil
}
