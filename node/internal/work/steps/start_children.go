package steps

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// ChildCall is a request to start one child of a held task, and to suspend the task until that child ends.
type ChildCall struct {
	Parent api.Held
	Step   api.StepRequest
	Ctx    context.Context // derived from the batch's context; it has the child's caller and source
	Err    error           // set by [Service.CallChildren]

	save      *task.SaveSteps
	child     tasks.ChildRequest
	terms     []outageTerms
	committed bool
}

func (c *ChildCall) request(agent string) api.StepsRequest {
	return api.StepsRequest{AgentID: agent, Epoch: c.Parent.Epoch, Steps: []api.StepRequest{c.Step}}
}

// CallChildren is [Service.Save] followed by [Service.Suspend] for several tasks of an agent. The new children of tasks
// without steps are admitted together, and those in their parents' shard are queued in the order of the calls. Any other
// call, such as one whose child exists or must wait for a quota, is then made by itself.
func (s *Service) CallChildren(ctx context.Context, agent string, calls []*ChildCall) {
	replicas := route.CurrentReplicas(s.Router)
	var batch []*ChildCall
	for _, c := range calls {
		if s.prepareFirstChild(c, agent, replicas) {
			batch = append(batch, c)
		}
	}
	if len(batch) > 0 {
		requests := make([]tasks.ChildRequest, len(batch))
		for i, c := range batch {
			requests[i] = c.child
		}
		s.tasks.SubmitChildrenOfMany(ctx, requests, func(children []tasks.Child) { s.commitCalls(ctx, batch, children) })
	}
	var single contain.Group
	for _, c := range calls {
		if c.committed {
			continue
		}
		single.Go(func() {
			_, c.Err = s.Save(c.Ctx, c.Parent.TaskID, c.request(agent))
			if c.Err == nil {
				_, c.Err = s.Suspend(c.Ctx, c.Parent.TaskID, api.SuspendRequest{AgentID: agent, Epoch: c.Parent.Epoch, Names: []string{c.Step.Name}})
			}
		})
	}
	single.Wait()
}

// prepareFirstChild reports whether a call can join the batch. It leaves errors for Save to report.
func (s *Service) prepareFirstChild(c *ChildCall, agent string, replicas *route.Replicas) bool {
	asked := c.request(agent)
	asked.Steps[0].Task = new(*c.Step.Task) // Save must get the task without its declaration
	save, err := s.parse(c.Ctx, c.Parent.TaskID, &asked)
	if err != nil {
		return false
	}
	have, err := s.read(replicas.Context(c.Ctx, save.ID.Shard()), readRequest{ID: save.ID, Names: namesOf(save), NoValues: true, Inherited: true, Children: true})
	if err != nil || have.Seq > 0 {
		return false
	}
	have.Traceparent = s.Cfg.Sampler.Span(save.ID, 0, have.Traceparent)
	s.tasks.ApplyDeclaration(have.Fleet, asked.Steps[0].Task)
	specs, at, err := s.newChildren(c.Ctx, save, &asked, &have)
	if err != nil || len(specs) != 1 {
		return false
	}
	c.save = save
	c.child = tasks.ChildRequest{Ctx: tasks.WithParentClasses(c.Ctx, have.Classes), Spec: specs[0], Salted: have.Salted}
	c.terms = s.outageTerms(&asked, at, &have)
	return true
}

// commitCalls saves the steps whose children are new or rejected, and suspends their parents. The ledger refuses the
// suspension of a task whose step it has refused.
func (s *Service) commitCalls(ctx context.Context, batch []*ChildCall, children []tasks.Child) {
	const perCall = 2
	cmds := make([]ledger.Command, perCall*len(batch))
	for i, c := range batch {
		child := &children[i]
		rejected := child.Rejected() && child.RolledBack.IsZero()
		if child.Command == nil && !rejected {
			continue
		}
		for _, terms := range c.terms {
			terms.apply(child.Command)
		}
		_ = addChildren(c.save, []int{0}, children[i:i+1]) // it defers neither kind
		cmds[perCall*i] = c.save
		cmds[perCall*i+1] = &task.Suspend{Claim: c.save.Claim, Names: namesOf(c.save), Need: 1}
		c.committed = true
	}
	s.Decide(ctx, cmds, func(k int) uint32 { return batch[k/perCall].save.ID.Shard() }, func(k int, result route.CommandResult) {
		c, child := batch[k/perCall], &children[k/perCall]
		_, suspends := cmds[k].(*task.Suspend)
		refusal := problem.FromOrNil(result.Err)
		if refusal == nil && result.Outcome.Code != ledger.OK {
			refusal = problem.RefusedStep(result.Outcome, c.save.ID)
		}
		if refusal != nil && c.Err == nil {
			c.Err = refusal
		}
		if !suspends {
			child.Error = cmp.Or(child.Error, refusal)
		} else if refusal == nil {
			s.leaseEnded(c.save.Claim, result.Outcome)
		}
	})
}
