package node

import (
	"cmp"
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Submit submits tasks and returns one verdict per task, in order.
func (n *Node) Submit(ctx context.Context, specs []api.TaskSpec, by string) ([]api.SubmitVerdict, error) {
	return on(n, func(c *core) ([]api.SubmitVerdict, error) { return c.tasks.Submit(as(ctx, by), specs) })
}

// Task returns one task. It blocks for at most the duration wait until the task finishes.
func (n *Node) Task(ctx context.Context, id string, wait time.Duration) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) { return c.tasks.Task(ctx, id, wait) })
}

// Follow returns a task as soon as it differs from the copy passed as seen, or when the timeout wait expires.
func (n *Node) Follow(ctx context.Context, id string, seen api.Task, wait time.Duration) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) { return c.tasks.Follow(ctx, id, seen, wait) })
}

// Tasks lists tasks.
func (n *Node) Tasks(ctx context.Context, f api.TaskFilter) (api.TaskPage, error) {
	return on(n, func(c *core) (api.TaskPage, error) { return c.tasks.Tasks(ctx, f) })
}

// CountTasks counts the tasks that a filter selects.
func (n *Node) CountTasks(ctx context.Context, r api.TaskCountRequest) (api.TaskCount, error) {
	return on(n, func(c *core) (api.TaskCount, error) { return c.tasks.Count(ctx, r) })
}

// Why explains a task's state and why it is waiting.
func (n *Node) Why(ctx context.Context, id string) (api.Why, error) {
	return on(n, func(c *core) (api.Why, error) { return c.health.Why(ctx, id) })
}

// Cancel cancels an unfinished task.
func (n *Node) Cancel(ctx context.Context, id, by, reason string) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) { return c.tasks.Cancel(as(ctx, by), id, reason) })
}

// Erase deletes the payload of a finished task.
func (n *Node) Erase(ctx context.Context, id, by, reason string) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) { return c.tasks.Erase(as(ctx, by), id, reason) })
}

// Retry requeues a task that finished without completing.
func (n *Node) Retry(ctx context.Context, id, by string) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) { return c.tasks.Retry(as(ctx, by), id, tasks.RetryChoice{}) })
}

// Declare records intents for actions that the declaring agents perform themselves.
func (n *Node) Declare(ctx context.Context, list []api.ActionRequest, by string) ([]api.ActionVerdict, error) {
	return on(n, func(c *core) ([]api.ActionVerdict, error) { return c.tasks.Declare(as(ctx, by), list) })
}

// Approve records one person's approval of a task.
func (n *Node) Approve(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) { return c.tasks.Approve(ctx, id, j) })
}

// Reject cancels a task that awaits approval.
func (n *Node) Reject(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) { return c.tasks.Reject(ctx, id, j) })
}

// Resolve records the outcome of a task whose state is "unknown".
func (n *Node) Resolve(ctx context.Context, id string, r api.Resolution) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) { return c.tasks.Resolve(ctx, id, r) })
}

// Rollback starts undoing a task's effect.
func (n *Node) Rollback(ctx context.Context, id, by, reason string) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) { return c.tasks.Rollback(as(ctx, by), id, reason) })
}

// RollbackSession undoes a session's tasks in reverse order.
func (n *Node) RollbackSession(ctx context.Context, session string, r api.SessionRollback) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) {
		t, err := c.tasks.RollbackSession(ctx, session, r)
		if err == nil {
			err = c.reserve.Over(ctx, api.ReservationFilter{FleetID: t.FleetID, SessionID: session})
		}
		return t, err
	})
}

// Save stores a checkpoint or a snapshot of a leased task.
func (n *Node) Save(ctx context.Context, id string, s api.SaveRequest, snapshot bool) (api.Task, error) {
	return on(n, func(c *core) (api.Task, error) { return c.tasks.Save(ctx, id, s, snapshot) })
}

// CancelTree cancels a task and all its descendants.
func (n *Node) CancelTree(ctx context.Context, id, by, reason string) (api.Cancelled, error) {
	return on(n, func(c *core) (api.Cancelled, error) { return c.tasks.CancelTree(as(ctx, by), id, reason) })
}

// CancelSession cancels a session's unfinished tasks.
func (n *Node) CancelSession(ctx context.Context, session string, r api.SessionCancel) (api.Cancelled, error) {
	return on(n, func(c *core) (api.Cancelled, error) {
		out, err := c.tasks.CancelSession(ctx, session, r)
		if err == nil && !out.More {
			err = c.reserve.Over(ctx, api.ReservationFilter{FleetID: cmp.Or(r.FleetID, "default"), SessionID: session})
		}
		return out, err
	})
}

// AppendLog appends an agent's output to a task's log.
func (n *Node) AppendLog(ctx context.Context, id string, p api.LogPiece) (api.LogKept, error) {
	return on(n, func(c *core) (api.LogKept, error) { return c.tasks.AppendLog(ctx, id, p) })
}

// Log returns a task's log. To continue reading, pass the previous response's Next cursor as after.
func (n *Node) Log(ctx context.Context, id, after string, wait time.Duration) (api.TaskLog, error) {
	return on(n, func(c *core) (api.TaskLog, error) { return c.tasks.Log(ctx, id, after, wait) })
}

// PutPack validates and stores a compliance rule pack.
func (n *Node) PutPack(ctx context.Context, in api.PackText) (api.RulePack, error) {
	return on(n, func(c *core) (api.RulePack, error) { return c.rules.PutPack(ctx, in) })
}

// Packs lists the rule packs.
func (n *Node) Packs(ctx context.Context) (api.PackPage, error) {
	return on(n, func(c *core) (api.PackPage, error) { return c.rules.Packs(ctx) })
}

// Pack returns one rule pack.
func (n *Node) Pack(ctx context.Context, name string) (api.RulePack, error) {
	return on(n, func(c *core) (api.RulePack, error) { return c.rules.Pack(ctx, name) })
}

// RemovePack deletes a rule pack that is not bound to any fleet.
func (n *Node) RemovePack(ctx context.Context, name, by string) error {
	return do(n, func(c *core) error { return c.rules.RemovePack(as(ctx, by), name) })
}

// BindFleet replaces the packs that a fleet's intents are checked against.
func (n *Node) BindFleet(ctx context.Context, in api.FleetPacks) (api.FleetPacks, error) {
	return on(n, func(c *core) (api.FleetPacks, error) { return c.rules.BindFleet(ctx, in) })
}

// ValidateCompliance evaluates an intent against the rules without declaring it.
func (n *Node) ValidateCompliance(ctx context.Context, in api.ComplianceRequest) (api.ComplianceDecision, error) {
	return on(n, func(c *core) (api.ComplianceDecision, error) { return c.rules.ValidateCompliance(ctx, in) })
}

// Retentions lists the fleets' retention periods for finished tasks and idempotency keys.
func (n *Node) Retentions(ctx context.Context) (api.RetentionPage, error) {
	return on(n, func(c *core) (api.RetentionPage, error) { return c.tasks.Retentions(ctx) })
}

// SetRetention sets how long a fleet's finished tasks and idempotency keys are kept. Fleet "*" sets
// the default.
func (n *Node) SetRetention(ctx context.Context, in api.Retention) (api.Retention, error) {
	return on(n, func(c *core) (api.Retention, error) { return c.tasks.SetRetention(ctx, in) })
}

// RemoveRetention deletes a fleet's retention, so that the default applies.
func (n *Node) RemoveRetention(ctx context.Context, fleet, by string) error {
	return do(n, func(c *core) error { return c.tasks.RemoveRetention(as(ctx, by), fleet) })
}

// SetRecordRetention sets how long a fleet's audit records stay in the journals. Fleet "*" sets the
// default, which also covers records without a fleet.
func (n *Node) SetRecordRetention(ctx context.Context, in api.RecordRetention) (api.RecordRetention, error) {
	return on(n, func(c *core) (api.RecordRetention, error) { return c.tasks.SetRecordRetention(ctx, in) })
}

// RemoveRecordRetention deletes a fleet's audit record retention, so that the default applies.
func (n *Node) RemoveRecordRetention(ctx context.Context, fleet, by string) error {
	return do(n, func(c *core) error { return c.tasks.RemoveRecordRetention(as(ctx, by), fleet) })
}

// PutGate creates or replaces a quality gate, which checks the results of a fleet or capability
// before they are accepted.
func (n *Node) PutGate(ctx context.Context, in api.NamedGate) (api.NamedGate, error) {
	return on(n, func(c *core) (api.NamedGate, error) { return c.quality.Put(ctx, in) })
}

// Gates lists the quality gates and the agents that act as checkers.
func (n *Node) Gates(ctx context.Context) (api.GateList, error) {
	return on(n, func(c *core) (api.GateList, error) { return c.quality.List(ctx) })
}

// RemoveGate deletes a quality gate.
func (n *Node) RemoveGate(ctx context.Context, name, by string) error {
	return do(n, func(c *core) error { return c.quality.Remove(as(ctx, by), name) })
}
