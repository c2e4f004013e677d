package tasks

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/quota"
)

// admitted is the decision about the items of a batch that belong to one fleet.
type admitted struct {
	*quota.Admission
	items []int
}

// applyQuotas rejects the items that exceed their fleet's quota. Call it after the rules were evaluated and before
// their decisions are recorded, and pass its result to finishBatch.
func (n *Tasks) applyQuotas(ctx context.Context, b *admission) (list []admitted) {
	if !n.Quotas.InUse() {
		return nil
	}
	byFleet := map[string][]int{}
	for i := range b.size {
		if fleet := cmp.Or(b.fleet(i), api.DefaultFleet); b.cmds[i] != nil && n.Quotas.Limits(fleet) {
			byFleet[fleet] = append(byFleet[fleet], i)
		}
	}
	for fleet, items := range byFleet {
		cmds, tasks := make([]ledger.Command, len(items)), make([]quota.Task, len(items))
		for k, i := range items {
			cmds[k], tasks[k] = quotaTask(b.cmds[i])
			tasks[k].Shard = spec.DeclaredID(cmds[k]).Shard()
		}
		a := n.Quotas.Admit(ctx, fleet, tasks)
		for k, i := range items {
			if e, mayRepeat := a.Rejected(k); e != nil {
				b.reject(i, e)
				b.rulings.Withdraw(i, cmds[k], mayRepeat)
			}
		}
		list = append(list, admitted{a, items})
	}
	return list
}

// quotaTask returns the decoded form of a command that creates a task, and the task's share of a quota.
func quotaTask(c ledger.Command) (ledger.Command, quota.Task) {
	if sealed, ok := c.(*task.Sealed); ok {
		c = sealed.Open()
	}
	if d, ok := c.(*task.Declare); ok {
		// An agent must be able to perform an action while the queue is full, or the queue could never drain.
		immediate := d.Terms.Self && d.Terms.Approvers == 0 && len(d.Spec.After) == 0 && d.Spec.NotBeforeMillis == 0
		return c, quota.Task{Bytes: int64(len(d.Spec.Append(nil)) + len(d.Terms.Snapshot)), Key: d.Spec.Key, Immediate: immediate}
	}
	s := &c.(*task.Submit).Spec
	return c, quota.Task{Bytes: int64(len(s.Append(nil))), Key: s.Key, Async: s.Guarantee == ledger.BestEffort && s.Key == ""}
}

// finishBatch completes the admissions, and counts the items that were denied.
func (n *Tasks) finishBatch(ctx context.Context, b *admission, list []admitted) {
	for _, a := range list {
		a.Finish(ctx, b.operation, func(k int) (bool, *api.Error) {
			v := &b.verdicts[a.items[k]]
			return v.Replayed, v.Error
		})
	}
	for i := range b.size {
		if e := b.verdicts[i].Error; e != nil {
			fleet := cmp.Or(b.fleet(i), api.DefaultFleet)
			n.Quotas.Meter.DeniedIn(fleet, api.CallerOf(ctx), b.operation, e)
			if capability := b.refused[i]; capability != "" {
				n.Quotas.Meter.RefusedByRule(fleet, capability, e)
			}
		}
	}
}

// retryOverhead bounds the encoded size of a task's numbers, IDs and submitter.
const retryOverhead = 512

// withinQuota calls retry if the quota of the task's fleet has room for the task.
func (n *Tasks) withinQuota(ctx context.Context, id ledger.TaskID, retry func() (api.Task, error)) (api.Task, error) {
	if !n.Quotas.InUse() {
		return retry()
	}
	t, err := n.readTask(ctx, id)
	if err != nil {
		return api.Task{}, err
	}
	if !n.Quotas.Limits(t.FleetID) || t.CompletedAt == nil || t.State == "completed" {
		return retry() // the ledger rejects a retry in any other state
	}
	size := retryOverhead + len(t.FleetID) + len(t.Action) + len(t.Target) + len(t.Description) + len(t.IdempotencyKey) + len(t.SessionID) + len(t.Customer) + len(t.Affinity) +
		len(t.Input) + len(t.Context) + len(t.Rollback) + len(t.Verify) + len(t.Approval) + len(t.Compliance) + len(t.Snapshot) + len(id)*len(t.After)
	if m := n.TaskShard(id.Shard()); m != nil {
		if stored, ok, err := m.Task(id); err == nil && ok {
			if size = len(stored.Spec.Append(nil)); stored.Txn != nil {
				size += len(stored.Txn.Terms.Snapshot)
			}
		}
	}
	a := n.Quotas.Admit(ctx, t.FleetID, []quota.Task{{Bytes: int64(size)}})
	e, _ := a.Rejected(0)
	defer a.Finish(ctx, "retry", func(int) (bool, *api.Error) { return false, e })
	if e != nil {
		return api.Task{}, e
	}
	if t, err = retry(); err != nil {
		e = problem.From(err)
	}
	return t, err
}

// WithinStepQuota calls store if the quota of the task's fleet has room for more bytes of step values or files.
func (n *Tasks) WithinStepQuota(ctx context.Context, id ledger.TaskID, operation string, bytes int64, store func() error) error {
	if !n.Quotas.LimitsSteps() || bytes <= 0 {
		return store()
	}
	fleet, err := n.FleetOf(ctx, id.String())
	if err != nil {
		return err
	}
	return n.Quotas.StoreSteps(ctx, fleet, operation, bytes, store)
}
