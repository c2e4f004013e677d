package proxy

import (
	"context"
	"errors"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/problem"
)

// confirmNamed asks the shard's leader about the task that a call names, and attributes the call to it if the caller
// holds it. It returns errNotHeld if the task has ended or is not the caller's to see. fleet is empty if it is unknown.
func (n *Proxy) confirmNamed(ctx context.Context, c *call) (fleet string, _ error) {
	t, err := n.tasks.Task(ctx, c.tasks.Task, 0)
	if isGone(err) {
		return "", errNotHeld
	}
	if err != nil {
		return "", err
	}
	state, _ := ledger.ParseState(t.State) // an unknown state is not terminal
	if !n.isVisible(ctx, &t) || state.Terminal() {
		return "", errNotHeld
	}
	who, err := n.confirmOwn(ctx, c, &t)
	if err != nil || c.of.Fleet != "" && c.of.Fleet != t.FleetID {
		return t.FleetID, errRequeued
	}
	c.attributeTo(who)
	return t.FleetID, nil
}

// confirmOwn is confirm for a task that was read from its shard, and that any agent may hold.
func (n *Proxy) confirmOwn(ctx context.Context, c *call, t *api.Task) (worker, error) {
	q := c.tasks
	q.Agent = c.namedAgent()
	if t.AgentID == "" || !q.matchesAgent(t.AgentID) || !n.mayCharge(q.Caller, t.AgentID, t.FleetID) {
		return worker{}, errNotHeld
	}
	id, _ := ledger.ParseTaskID(t.TaskID) // a node has rendered it
	return n.confirm(ctx, lease.ActiveTask{ID: id, Agent: t.AgentID, Epoch: t.Epoch})
}

// namedAgent returns the agent that a call names, or "" if it is not registered. Such a name must not hide the tasks of
// the token's agents.
func (c *call) namedAgent() string {
	id, known := c.in.Header.Get(agentHeader), false
	c.n.Control.View(func(control *control.Control) { _, known = control.Agent(id) })
	if !known {
		return ""
	}
	return id
}

func (c *call) attributeTo(who worker) {
	c.who = who
	c.tasks = callerTasks(c.in, c)
}

func errUnconfirmed(task string) *api.Error {
	return problem.NotThereYet.Errorf("the caller's lease on task %.64q cannot be confirmed, and the controls of that task apply to the call", task).
		WithHint("call again shortly; if the agent no longer holds that task, stop working on it, or correct the %s header", taskHeader)
}

// keepTaskBudget finds the task of a model call that names one but is attributed to none. It rejects the call if that
// could otherwise escape a budget.
func (n *Proxy) keepTaskBudget(ctx context.Context, c *call) error {
	if c.tasks.Task == "" || c.who.Task != "" || c.quote.Free || !n.mayEscapeBudget(c, "") {
		return nil
	}
	fleet, err := n.confirmNamed(ctx, c)
	switch {
	case errors.Is(err, errNotHeld): // a wrong name must not hide the task that the caller does hold
		q := c.tasks
		q.Task = ""
		if who, _, ok := n.findHeldTask(ctx, q); ok {
			c.who = who
			c.tasks = q
		}
	case err != nil && n.mayEscapeBudget(c, fleet):
		return errUnconfirmed(c.tasks.Task)
	}
	return nil
}

// mayEscapeBudget reports whether a budget would count a call only if it belonged to a task of a fleet. An empty fleet
// stands for any.
func (n *Proxy) mayEscapeBudget(c *call, fleet string) bool {
	return slices.ContainsFunc(n.secrets.Budgets(), func(b *control.Budget) bool {
		if b.Credential != "" && b.Credential != c.name || b.Fleet != "" && fleet != "" && b.Fleet != fleet {
			return false
		}
		perTask := b.Limit(control.MeterTaskTokens) > 0 || b.Limit(control.MeterTaskNano) > 0
		return perTask || b.Fleet != "" && b.Fleet != c.who.Fleet
	})
}
