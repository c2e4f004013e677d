package tasks

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// leaderPolicy implements route.Policy with the rules and the gates.
type leaderPolicy struct {
	*rules.Rules
	tasks *Tasks
}

// LeaderPolicy returns the checks that a shard's leader runs before a task starts or completes.
func (n *Tasks) LeaderPolicy() route.Policy { return leaderPolicy{n.rules, n} }

// LacksGates implements route.Policy.
func (p leaderPolicy) LacksGates(id ledger.TaskID) bool { return p.tasks.lacksGates(id) }

// Controls returns each control's verdict on a task of a local replica.
func (n *Tasks) Controls(ctx context.Context, id ledger.TaskID) []api.Control {
	return n.rules.Explain(ctx, id)
}

// ExcludedFrom returns the agents that may not perform a task of a local replica.
func (n *Tasks) ExcludedFrom(id ledger.TaskID) []string { return n.rules.ApproversOf(id) }

// admissible runs the checks that need cluster state. It rejects undeclared fleets, task options that some node
// does not support yet, and gates and dependencies that do not exist.
func (n *Tasks) admissible(ctx context.Context, c ledger.Command) *api.Error {
	s := spec.DeclaredSpec(c)
	if e := n.rules.Admit(ctx, s.Fleet); e != nil {
		return e
	}
	if d, ok := c.(*task.Declare); !ok || !d.Terms.Self {
		if e := n.rejectKeyed(ctx, s); e != nil {
			return e
		}
	}
	if d, ok := c.(*task.Declare); ok && d.Terms.Format() > ledger.Format1 {
		feature := "a gate"
		if d.Terms.Format() == ledger.Format3 {
			feature = "an attempt time limit or a person as verifier"
		}
		if err := n.RequireFormat(ctx, d.Terms.Format(), feature); err != nil {
			return problem.From(err)
		}
		if e := n.quality.CheckReferences(ctx, d.Terms.Gate, s.Fleet); e != nil {
			return e
		}
	}
	return n.checkLinks(ctx, s)
}

// actsAs reports whether the caller may approve and may also act as the agent.
func actsAs(ctx context.Context, agent string) bool {
	c := api.CallerOf(ctx)
	return agent != "" && rules.ActsAndApproves(&c) && c.SpeaksFor(agent)
}

// CheckSeparation returns an error if the caller approved a task and is about to perform it as an agent.
func (n *Tasks) CheckSeparation(ctx context.Context, id string) error {
	c := api.CallerOf(ctx)
	if !rules.ActsAndApproves(&c) {
		return nil
	}
	t, err := n.Task(ctx, id, 0)
	if err == nil && slices.ContainsFunc(t.ApprovedBy, func(a api.Consent) bool { return ledger.SameActor(a.By, c.Name) }) {
		return problem.OwnApproval(id, c.Name)
	}
	return err
}

// resumed checks the agent that has just leased an existing action by declaring it again. That agent may
// differ from the first, and the shard's leader knows neither its token nor its trust score. If it may not
// proceed, resumed returns the lease, and the result is the action's new outcome or an error.
func (n *Tasks) resumed(ctx context.Context, c *task.Declare, o ledger.Outcome) (ledger.Outcome, error) {
	ctx = context.WithoutCancel(ctx)
	undo := []ledger.Command{&task.Release{ID: o.ID, Agent: c.Agent, Epoch: o.Epoch}}
	refusal := n.CheckSeparation(ctx, o.ID.String())
	if refusal == nil {
		if c.Terms.Rule != rules.AutonomyRule {
			return o, nil
		}
		t, err := n.readTask(ctx, o.ID)
		if refusal = err; err == nil && len(t.ApprovedBy) > 0 {
			return o, nil
		}
		undo = append(undo, &task.Hold{ID: o.ID, Approvers: 1, Rule: c.Terms.Rule, Pack: c.Terms.Pack})
	}
	if refusal != nil && problem.From(refusal).Retry != api.RetryNo { // a repeated declaration may have got "go" meanwhile
		undo = []ledger.Command{&task.Expire{ID: o.ID, Agent: c.Agent, Epoch: o.Epoch, Reason: task.ReasonAgentLost}}
	}
	a := n.Do(ctx, o.ID.Shard(), undo)[len(undo)-1]
	if refusal != nil {
		return o, refusal
	}
	return a.Outcome, a.Err
}
