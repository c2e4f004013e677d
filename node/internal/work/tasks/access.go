package tasks

import (
	"context"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

func scopeBatch(ctx context.Context, _ *ops.Table, in *Batch[api.TaskSpec]) error {
	return ops.ScopeTasksToFleet(ctx, in.Items)
}

func scopeActions(ctx context.Context, t *ops.Table, in *Batch[api.ActionRequest]) error {
	for i := range in.Items {
		a := &in.Items[i]
		holder, err := holderOf(ctx, t, a)
		if err != nil {
			return err
		}
		if err := ops.ScopeWork(ctx, t, holder, a.ParentTaskID, &a.FleetID); err != nil {
			return err
		}
		if i > 0 && a.AgentID == in.Items[i-1].AgentID {
			continue
		}
		if err := ops.CheckActAs(ctx, t, a.AgentID); err != nil {
			return err
		}
	}
	return nil
}

// holderOf returns the agent on whose behalf an action is declared. In a pool, the name AGENT@HOST, which
// quorate action run uses, stands for that agent. Another unregistered name must come with a fleet,
// because the action might belong to any fleet that the pool serves.
func holderOf(ctx context.Context, t *ops.Table, a *api.ActionRequest) (string, error) {
	pool := api.CallerOf(ctx).Fleet
	if pool == "" || a.FleetID == pool {
		return a.AgentID, nil
	}
	n, err := ops.Service[*Tasks](t)
	if err != nil || len(n.rules.Fleets.ServedBy(pool)) == 0 {
		return a.AgentID, err
	}
	for _, name := range []string{a.AgentID, a.AgentID[:max(strings.LastIndexByte(a.AgentID, '@'), 0)]} {
		if home, err := n.rules.Fleets.Home(ctx, name); err != nil || home.Pool() == pool {
			return name, err
		}
	}
	if a.FleetID != "" {
		return a.AgentID, nil
	}
	return "", problem.InvalidFleet.Errorf("fleet %s is a pool, and %.80q is not one of its agents; set agent_id to the agent that holds the task, or fleet_id to %[1]s for the pool's own action", pool, a.AgentID)
}

// checkLinks checks the tasks that a new task names as dependencies or as its parent. A shard sees only
// its own tasks, so each is read from its own shard. A parent need not exist.
func (n *Tasks) checkLinks(ctx context.Context, s *task.Spec) *api.Error {
	for _, id := range s.After {
		t, err := n.readStored(ctx, id)
		if e := problem.FromOrNil(err); e != nil && e.Code != "task_not_found" {
			return e
		}
		if err != nil || t.Evicted && !t.Pruned || !api.CallerOf(ctx).Sees(t.FleetID) {
			return problem.DependencyMissing.Errorf("after: there is no task %s", id)
		}
		if e := n.checkCrossing("after", id, t.FleetID, s.Fleet); e != nil {
			return e
		}
	}
	if s.Parent.IsZero() {
		return nil
	}
	caller := api.CallerOf(ctx)
	if shard := s.Parent.Shard(); shard == spec.ControlShard || shard >= n.Shards() || !caller.Confined() && len(n.rules.Fleets.Closed()) == 0 {
		return nil
	}
	parent, err := n.recordedOrigin(ctx, s.Parent)
	fleet := parent.fleet
	switch {
	case err != nil || fleet == "":
		return problem.FromOrNil(err)
	case !caller.Sees(fleet) && fleet != s.Fleet: // a pool's agent acts in the fleet that it serves
		return problem.DependencyMissing.Errorf("parent_task_id: fleet %s has no task %s", s.Fleet, s.Parent).WithHint("name a task of the same fleet, or omit parent_task_id")
	}
	return n.checkCrossing("parent_task_id", s.Parent, fleet, s.Fleet)
}

// checkCrossing rejects a link between the tasks of two fleets if either fleet is closed.
func (n *Tasks) checkCrossing(field string, id ledger.TaskID, its, own string) *api.Error {
	if its == own || !n.rules.Fleets.IsClosed(its) && !n.rules.Fleets.IsClosed(own) {
		return nil
	}
	return problem.DependencyMissing.Errorf("%s: task %s is in fleet %s, not in %s, and one of these fleets is closed", field, id, its, own).WithHint("name a task of the same fleet")
}

// heldStates lists the states of a leased task.
var heldStates = []string{ledger.StateAssigned.String(), ledger.StateRunning.String()}

// mayRunDedicated reports whether the caller is a fleet's token that may run the agent. Such an agent
// holds tasks only of that fleet and of the fleets that use it as a pool.
func mayRunDedicated(ctx context.Context, t *ops.Table, agent string) (bool, error) {
	c := api.CallerOf(ctx)
	if c.Fleet == "" || agent == "" || !ops.HasScope(&c, ops.Work) || !c.SpeaksFor(agent) {
		return false, nil
	}
	home, err := ops.HomeOf(ctx, t, agent)
	return err == nil && home.Pool() == c.Fleet, err
}

// scopeList restricts a filter to the caller's fleet, unless it selects the tasks that one of the
// caller's own agents holds. Those can belong to the fleets that use the agent's fleet as a pool.
func scopeList(ctx context.Context, t *ops.Table, f *api.TaskFilter) error {
	onlyHeld := len(f.States) > 0 && !f.RollbackFailed && !slices.ContainsFunc(f.States, func(s string) bool { return !slices.Contains(heldStates, s) })
	if f.FleetID == "" && onlyHeld && !hasNewConditions(f) {
		if holder, err := mayRunDedicated(ctx, t, f.AgentID); holder || err != nil {
			return err
		}
	}
	return ops.ScopeFleet(ctx, &f.FleetID)
}

// VisibleOrHeld checks that the caller may see a task, or runs the pool agent that holds it. Like a
// long poll, it also finds a task that retention has just deleted.
func VisibleOrHeld(ctx context.Context, t *ops.Table, in *ops.Wait) error {
	if in.Wait > 0 {
		ctx = spec.WithTombstones(ctx)
	}
	hidden := ops.TaskVisible(ctx, t, in.ID)
	if hidden == nil || problem.From(hidden).Code != "task_not_found" || ops.LeasedTaskVisible(ctx, t, in.ID) != nil {
		return hidden
	}
	n, err := ops.Service[*Tasks](t)
	if err != nil {
		return err
	}
	task, err := n.Task(ctx, in.ID, 0)
	if err != nil {
		return err
	}
	holder, err := mayRunDedicated(ctx, t, task.AgentID)
	if err != nil {
		return err
	}
	if !holder || !slices.Contains(heldStates, task.State) {
		return hidden
	}
	in.Wait = 0 // a wait could return another agent's result
	return nil
}

// visibleRetentions returns the default retention and that of the fleets that the caller may access.
func (n *Tasks) visibleRetentions(ctx context.Context) (api.RetentionPage, error) {
	c := api.CallerOf(ctx)
	hidden := func(fleet string) bool { return fleet != control.EveryFleet && !c.Sees(fleet) }
	page, err := n.Retentions(ctx)
	page.Retentions = slices.DeleteFunc(page.Retentions, func(r api.Retention) bool { return hidden(r.FleetID) })
	page.Records = slices.DeleteFunc(page.Records, func(r api.RecordRetention) bool { return hidden(r.FleetID) })
	return page, err
}
