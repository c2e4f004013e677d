package tasks

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Task returns a task, first waiting for it to finish for at most the given duration. The read is
// linearizable unless ctx comes from api.WithStale.
func (n *Tasks) Task(ctx context.Context, id string, wait time.Duration) (api.Task, error) {
	tid, err := n.TaskID(id)
	if err != nil {
		return api.Task{}, err
	}
	if wait <= 0 && spec.WantsTombstones(ctx) {
		return n.readStored(ctx, tid)
	}
	if wait <= 0 {
		return n.readTask(ctx, tid)
	}
	ended, stop := n.waiters.on(tid)
	defer stop()
	t, err := n.readStored(ctx, tid) // a tombstone also gives a waiting caller the final state
	if err != nil || isTerminal(t.State) {
		return t, err
	}
	timer := time.NewTimer(min(wait, lease.MaxWait))
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	elsewhere := n.pollUntilFinished(waiting, tid, t.State)
	defer timer.Stop()
	select {
	case <-ended:
	case <-elsewhere:
	case <-timer.C:
	case <-n.Ctx.Done():
	case <-ctx.Done():
		return t, nil
	}
	return n.readTask(ctx, tid)
}

func isTerminal(state string) bool {
	s, err := ledger.ParseState(state)
	return err == nil && s.Terminal()
}

func (n *Tasks) readTask(ctx context.Context, id ledger.TaskID) (api.Task, error) {
	t, err := n.readStored(ctx, id)
	return rejectEvicted(ctx, t, err)
}

// TaskHere reads a task on the leader after a read barrier, and overlays its in-memory lease.
func (n *Tasks) TaskHere(ctx context.Context, id ledger.TaskID) (api.Task, error) {
	t, err := n.storedHere(ctx, id)
	return rejectEvicted(ctx, t, err)
}

// storedHere is like TaskHere, but also returns tombstones.
func (n *Tasks) storedHere(ctx context.Context, id ledger.TaskID) (api.Task, error) {
	m, err := n.CurrentShard(ctx, id.Shard())
	if err != nil {
		return api.Task{}, err
	}
	t, evicted, err := taskOrTombstone(m, id)
	if err != nil {
		return api.Task{}, err
	}
	out := n.renderTask(&t.Task)
	if out.RunKey != "" && t.State == ledger.StateAwaitingApproval {
		if out.Message, err = m.RunMessage(t.ID); err != nil {
			return api.Task{}, problem.Internal(err)
		}
	}
	out.Evicted = evicted
	out.OutputPatch = t.OutputPatch
	return out, nil
}

// change applies one command to a task and returns the updated task.
func (n *Tasks) change(ctx context.Context, id ledger.TaskID, c ledger.Command) (api.Task, error) {
	if _, err := n.Commit(ctx, id.Shard(), c, func(o ledger.Outcome) *api.Error { return problem.Refused(o, id) }); err != nil {
		return api.Task{}, err
	}
	return n.readTask(ctx, id)
}

// taskAndCaller parses a task ID and returns it with the caller's validated name.
func (n *Tasks) taskAndCaller(ctx context.Context, id string) (tid ledger.TaskID, by string, err error) {
	by = api.CallerOf(ctx).Name
	if tid, err = n.TaskID(id); err != nil {
		return tid, by, err
	}
	if e := spec.CheckBy(by); e != nil {
		return tid, by, e
	}
	return tid, by, nil
}

// Cancel cancels an unfinished task. The agent that holds the task is told to stop.
func (n *Tasks) Cancel(ctx context.Context, id, reason string) (api.Task, error) {
	tid, by, err := n.taskAndCaller(ctx, id)
	if err != nil {
		return api.Task{}, err
	}
	return n.change(ctx, tid, &task.Cancel{ID: tid, By: by, Reason: spec.SanitizeText(reason)})
}

// waiters tracks the calls that wait for a task to change or finish on the local replica.
type waiters struct {
	mu struct {
		sync.Mutex
		on     map[ledger.TaskID]*waiter
		moving int // number of calls waiting for any change
	}
}

type waiter struct {
	ended chan struct{}
	moved chan struct{} // closed when the task changes; nil if no call waits for a change
	count int
}

func newWaiters() *waiters {
	w := &waiters{}
	w.mu.on = map[ledger.TaskID]*waiter{}
	return w
}

// on returns a channel that is closed when the task finishes, and a function to stop waiting.
func (w *waiters) on(id ledger.TaskID) (<-chan struct{}, func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x, stop := w.locked(id)
	return x.ended, stop
}

// moves is like [waiters.on], but its channel is closed on any change to the task's replicated state.
func (w *waiters) moves(id ledger.TaskID) (<-chan struct{}, func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x, stop := w.locked(id)
	if x.moved == nil {
		x.moved = make(chan struct{})
	}
	w.mu.moving++
	return x.moved, func() {
		stop()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.mu.moving--
	}
}

func (w *waiters) locked(id ledger.TaskID) (*waiter, func()) {
	x := w.mu.on[id]
	if x == nil {
		x = &waiter{ended: make(chan struct{})}
		w.mu.on[id] = x
	}
	x.count++
	return x, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if x.count--; x.count == 0 && w.mu.on[id] == x {
			delete(w.mu.on, id)
		}
	}
}

// inShard returns the tasks of a shard that have waiters.
func (w *waiters) inShard(shard uint32) (ids []ledger.TaskID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id := range w.mu.on {
		if id.Shard() == shard {
			ids = append(ids, id)
		}
	}
	return ids
}

func (w *waiters) applied(events []task.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.mu.on) == 0 {
		return
	}
	for i := range events {
		if w.mu.moving == 0 && !events[i].State.Terminal() {
			continue
		}
		x := w.mu.on[events[i].ID]
		if x == nil {
			continue
		}
		if x.moved != nil {
			close(x.moved)
			x.moved = nil
		}
		if events[i].State.Terminal() {
			close(x.ended)
			delete(w.mu.on, events[i].ID)
		}
	}
}

// registerHandlers registers the RPC handlers.
func (n *Tasks) registerHandlers() {
	route.Handle(n.Router, route.MethodTask, n.storedHere)
	route.Handle(n.Router, route.MethodTasks, n.tasksHere)
	route.Handle(n.Router, route.MethodNewest, n.tasksHere)
	route.Handle(n.Router, route.MethodOutput, n.outputHere)
	route.Handle(n.Router, route.MethodOutputs, n.outputsHere)
	n.OnNotice(route.NotifyOutput, n.outputGrew)
	route.Handle(n.Router, route.MethodDerived, n.derivedHere)
	route.Handle(n.Router, route.MethodMatchesKey, n.compareLocal)
	route.Handle(n.Router, route.MethodRetryPlan, n.retryPlanHere)
	route.Handle(n.Router, route.MethodCallbackConflict, n.callbackConflictHere)
	route.Handle(n.Router, route.MethodEarlierRetry, n.earlierRetryHere)
	route.Handle(n.Router, route.MethodCoveredChildren, n.coveredChildrenHere)
	route.Handle(n.Router, route.MethodRelatives, n.relativesHere)
	route.Handle(n.Router, route.MethodRetention, n.retentionsHere)
	route.Handle(n.Router, route.MethodRelatedTasks, n.relatedLocal)
	route.Handle(n.Router, route.MethodFleetRows, n.fleetRowsHere)
}

// FleetOf returns the fleet of a task. A task's fleet never changes, so the local replica can
// answer whenever it has the task.
func (n *Tasks) FleetOf(ctx context.Context, id string) (string, error) {
	tid, err := n.TaskID(id)
	if err != nil {
		return "", err
	}
	if m := n.TaskShard(tid.Shard()); m != nil {
		if t, ok, err := m.Peek(tid); err == nil && ok {
			return t.Spec.Fleet, nil
		}
	}
	t, err := n.readStored(ctx, tid)
	return t.FleetID, err
}

// HasTasks reports whether the cluster stores a task of a fleet.
func (n *Tasks) HasTasks(ctx context.Context, fleet string) (bool, error) {
	for f := (api.TaskFilter{FleetID: fleet, Limit: 1}); ; {
		page, err := n.Tasks(ctx, f)
		if f.Cursor = page.NextCursor; err != nil || len(page.Tasks) > 0 || f.Cursor == "" {
			return len(page.Tasks) > 0, err
		}
	}
}

// mayRetry checks the retry of a task that finished while waiting for dependencies. It rejects the retry if a
// dependency can no longer complete, because the task would fail again. Otherwise the task resumes waiting,
// which requires ledger format 2.
func (n *Tasks) mayRetry(ctx context.Context, id ledger.TaskID) error {
	t, err := n.readTask(ctx, id)
	if err != nil || len(t.After) == 0 || t.ReadyAt != nil || t.Epoch > 0 || t.State != "failed" && t.State != "cancelled" && t.State != "timed_out" {
		return err // if err is nil, the ledger validates the retry
	}
	open := false
	for _, on := range t.After {
		x, err := n.Task(ctx, on, 0)
		switch {
		case err != nil && problem.From(err).Code == "task_not_found":
			return problem.DependencyNotCompleted(t.TaskID, on, "no longer retained").WithHint("submit the task again without that dependency in after")
		case err != nil:
			return err
		case isTerminal(x.State) && x.State != "completed":
			return problem.DependencyNotCompleted(t.TaskID, on, x.State).WithHint("run `quorate task retry %s` first, then retry this task; it will wait for the dependency again", on)
		}
		open = open || x.State != "completed"
	}
	if !open {
		return nil
	}
	return n.Upgraded(ctx, "retrying a task with unfinished dependencies")
}
