package tasks

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// bulkReaders limits the tasks about which one page reads at a time. Concurrent reads share their read barriers.
const bulkReaders = 64

// bulkVerb describes one kind of bulk operation.
type bulkVerb struct {
	states      []string
	deadLetters bool
	newestFirst bool
	messages    bool                        // it also covers the unread messages of keys
	selects     func(*bulk, *api.Task) bool // narrows states
	defers      func(*api.Task) bool        // the task may have to follow another
	apply       func(*bulk, context.Context, []*bulkItem)
	predict     func(*bulk, context.Context, []*bulkItem) error // optional: sets the refusals of a dry run
}

var bulkVerbs = map[string]bulkVerb{
	// Dependents and parents go first. Otherwise they would fail, or run a fallback.
	api.BulkCancel: {
		states:      []string{"submitted", "awaiting_approval", "ready", "assigned", "running"},
		newestFirst: true,
		messages:    true,
		selects:     func(_ *bulk, t *api.Task) bool { return t.Role == "" },
		defers:      func(t *api.Task) bool { return t.ParentTaskID != "" && len(t.After) == 0 },
		apply:       (*bulk).cancel,
	},
	api.BulkRetry: {
		states:  []string{"failed", "timed_out", "cancelled", "rolled_back"},
		selects: func(b *bulk, t *api.Task) bool { return b.isOpenFailure(t) && !IsToolCall(t) },
		defers:  func(t *api.Task) bool { return len(t.After) > 0 },
		apply:   (*bulk).retry,
	},
	api.BulkDismiss: {
		states:      []string{"failed", "timed_out", "rolled_back"},
		deadLetters: true,
		selects:     (*bulk).isOpenFailure,
		defers:      func(*api.Task) bool { return false },
		apply:       (*bulk).dismiss,
	},
	api.BulkPurge: {
		states:  []string{"completed", "failed", "timed_out", "cancelled", "rolled_back"},
		selects: func(*bulk, *api.Task) bool { return true },
		defers:  func(t *api.Task) bool { return t.ParentTaskID != "" },
		apply:   (*bulk).purge,
		predict: (*bulk).predictPurge,
	},
}

// bulkEndBackoff replaces the verb retry if the filter selects the tasks that are being retried.
var bulkEndBackoff = bulkVerb{
	states:  []string{"submitted"},
	selects: func(_ *bulk, t *api.Task) bool { return t.InBackoff },
	defers:  func(*api.Task) bool { return false },
	apply:   (*bulk).endBackoff,
}

func (b *bulk) endBackoff(ctx context.Context, items []*bulkItem) {
	for _, x := range items {
		x.commands = []ledger.Command{&task.EndBackoff{ID: x.id, Epoch: x.Epoch, By: b.by}}
	}
	b.commit(ctx, items, (*bulkItem).record)
}

// isOpenFailure excludes hooks, and rollbacks that someone has requested or accepted. The filter must ask for failed
// rollbacks, because their retry undoes work.
func (b *bulk) isOpenFailure(t *api.Task) bool {
	if t.RollbackFailed {
		return b.filter.RollbackFailed
	}
	return t.Role == "" && (t.State != "rolled_back" || t.DeadLetter)
}

func (b *bulk) cancel(ctx context.Context, items []*bulkItem) {
	kin := make([]task.Kin, len(items))
	byID := make(map[ledger.TaskID]*bulkItem, len(items))
	for i, x := range items {
		x.commands = []ledger.Command{&task.Cancel{ID: x.id, By: b.by, Reason: b.reason}}
		byID[x.id] = x
		kin[i].ID = x.id
		for _, after := range x.After {
			id, _ := ledger.ParseTaskID(after) // a node has rendered it
			kin[i].After = append(kin[i].After, id)
		}
	}
	for _, ids := range waves(kin) {
		var wave []*bulkItem
		for _, id := range ids {
			wave = append(wave, byID[id])
		}
		b.commit(ctx, wave, (*bulkItem).recordCancel)
		if slices.ContainsFunc(wave, func(x *bulkItem) bool { return isTemporary(x.err) }) {
			return
		}
	}
}

func (x *bulkItem) recordCancel(o ledger.Outcome) {
	x.record(o)
	if o.State == ledger.StateUnknown {
		x.refuse("its effect was in progress and may have happened", "it ends after its verification; see `quorate task why "+x.TaskID+"`")
	}
}

func (x *bulkItem) refuse(why, hint string) {
	x.err = problem.Refused(ledger.Outcome{Code: ledger.BadState}, x.id)
	x.err.Detail = "task " + x.TaskID + ": " + why
	x.err.Hint = hint
}

func (b *bulk) dismiss(ctx context.Context, items []*bulkItem) {
	for _, x := range items {
		x.commands = []ledger.Command{b.cutoff.guard(x.id, &task.Dismiss{ID: x.id, By: b.by, Reason: b.reason})}
	}
	b.commit(ctx, items, (*bulkItem).record)
}

func (b *bulk) retry(ctx context.Context, items []*bulkItem) {
	concurrently(items, func(x *bulkItem) { x.err = problem.FromOrNil(b.prepareRetry(ctx, x)) })
	b.commit(ctx, items, (*bulkItem).recordRetry)
	b.recheck(ctx, items, func(x *bulkItem, now *api.Task) bool {
		return now != nil && (now.CompletedAt == nil || !b.cutoff.covers(x.id, now))
	})
}

func (x *bulkItem) recordRetry(o ledger.Outcome) {
	runsAgain := o.Code == ledger.BadState && !o.State.Terminal() && o.State != ledger.StateRollingBack
	if !runsAgain { // otherwise another task of the workflow came first
		x.record(o)
	}
	if task.RejectedAsRepeat(o) {
		x.err = errNewState(x.target)
	}
}

// prepareRetry sets an item's command. If a quota must admit the task, it also commits the command.
func (b *bulk) prepareRetry(ctx context.Context, x *bulkItem) (err error) {
	n := b.tasks
	if n.FormatOf(spec.ControlShard) >= ledger.Format5 {
		x.target, err = n.retryTarget(ctx, x.Task, x.id)
		if err != nil || x.target.IsZero() {
			return err
		}
	} else if x.CreatedByStep {
		return problem.RetryNeedsChoice.TaskErrorf(x.TaskID, "until the upgrade has finished, it is unknown whether workflow %s has gone past the failure of task %s", x.ParentTaskID, x.TaskID).
			WithHint("finish the upgrade, or check `quorate task steps %s` and retry the task by its ID", x.ParentTaskID)
	}
	if x.target != x.id || len(x.After) > 0 {
		if err := n.mayRetry(ctx, x.target); err != nil {
			return err
		}
	}
	run, err := n.decideRootRetry(ctx, x.Task, x.target)
	if err != nil {
		return err
	}
	x.commands = []ledger.Command{run.wrap(b.cutoff.guard(x.target, &task.Retry{ID: x.target, By: b.by}))}
	if !n.Quotas.InUse() || !n.Quotas.Limits(x.FleetID) {
		return nil
	}
	_, err = n.withinQuota(ctx, x.target, func() (api.Task, error) {
		b.commit(ctx, []*bulkItem{x}, (*bulkItem).recordRetry)
		if x.err != nil {
			return api.Task{}, x.err
		}
		return api.Task{}, nil
	})
	x.commands = nil
	return err
}

// recheck reads the refused tasks again, and withdraws the refusal of those that are done. A duplicate of the command,
// or the task's workflow, was faster. now is nil for a deleted task.
func (b *bulk) recheck(ctx context.Context, items []*bulkItem, done func(x *bulkItem, now *api.Task) bool) {
	concurrently(items, func(x *bulkItem) {
		if x.err == nil || isTemporary(x.err) {
			return
		}
		now, err := b.tasks.readTask(ctx, x.id)
		if e := problem.FromOrNil(err); isTemporary(e) {
			x.err = e
		} else if err == nil && done(x, &now) || isNotFound(err) && done(x, nil) {
			x.err = nil
			x.changed = true
		}
	})
}

func concurrently(items []*bulkItem, do func(*bulkItem)) {
	var all contain.Group
	for part := range slices.Chunk(items, len(items)/bulkReaders+1) {
		all.Go(func() {
			for _, x := range part {
				do(x)
				if isTemporary(x.err) { // the page will be repeated
					return
				}
			}
		})
	}
	all.Wait()
}
