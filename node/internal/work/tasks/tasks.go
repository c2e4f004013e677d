package tasks

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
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
	out.Evicted = evicted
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
	return n.change(ctx, tid, &ledger.Cancel{ID: tid, By: by, Reason: spec.SanitizeText(reason)})
}

// listRequest requests a page of tasks from a shard's leader.
type listRequest struct {
	Shard  uint32         `json:"shard"`
	After  []byte         `json:"after,omitempty"`
	Filter api.TaskFilter `json:"filter"`
	Hidden []string       `json:"hidden,omitempty"` // fleets to omit; older releases ignore it
}

// matches is like [Matches], but also rejects the tasks of hidden fleets.
func (q *listRequest) matches(t *api.Task) bool {
	return Matches(&q.Filter, t) && !slices.Contains(q.Hidden, t.FleetID)
}

type listResponse struct {
	Tasks []api.Task `json:"tasks"`
	Last  []byte     `json:"last,omitempty"` // last ID scanned, if there may be more
	size  int        // total payload bytes

	missing bool // a partial list omits the shard
}

// stepTasks is the minimum number of tasks that one scan step copies. The filter may discard some, so filling
// a small page can take more tasks than the page holds.
const stepTasks = 64

// payload returns the size in bytes of a task's user-supplied data.
func payload(t *api.Task) int {
	n := len(t.Description) + len(t.Input) + len(t.Context) + len(t.Result) + len(t.Verify) + len(t.Rollback) + len(t.Snapshot) + len(t.Progress)
	if t.Checkpoint != nil {
		n += len(t.Checkpoint.State)
	}
	return n
}

// add appends a task to the page and reports whether the page is full.
func (a *listResponse) add(t api.Task, id ledger.TaskID, limit int) bool {
	a.Tasks, a.size = append(a.Tasks, t), a.size+payload(&t)
	if len(a.Tasks) != limit && a.size < route.PageBytes {
		return false
	}
	a.Last = bytes.Clone(id[:])
	return true
}

// Tasks returns one page of tasks, ordered by shard and ID.
func (n *Tasks) Tasks(ctx context.Context, f api.TaskFilter) (api.TaskPage, error) {
	return n.list(ctx, f, nil)
}

// visibleTasks is like [Tasks.Tasks], but omits the fleets that the caller may neither access nor serve.
func (n *Tasks) visibleTasks(ctx context.Context, f api.TaskFilter) (api.TaskPage, error) {
	c := api.CallerOf(ctx)
	page, err := n.list(ctx, f, c.Hidden())
	page.Tasks = slices.DeleteFunc(page.Tasks, func(t api.Task) bool {
		return !c.Sees(t.FleetID) && (c.Fleet == "" || !n.rules.Fleets.Serves(c.Fleet, t.FleetID))
	})
	return page, offerPartial(&f, err)
}

func (n *Tasks) list(ctx context.Context, f api.TaskFilter, hidden []string) (api.TaskPage, error) {
	page := api.TaskPage{Tasks: []api.Task{}}
	limit, err := problem.PageLimit(max(f.Limit, f.Last))
	if err != nil {
		return page, err
	}
	f.States = slices.Clone(f.States)
	for i, s := range f.States {
		state, err := ledger.ParseState(s)
		if err != nil {
			return page, problem.UnknownTaskState(s, spec.StateNames())
		}
		f.States[i] = state.String()
	}
	if f.DeadLetters && len(f.States) == 0 {
		f.States = []string{"failed", "timed_out"} // an older leader ignores the filter, and these are its dead letters
		if n.FormatOf(spec.ControlShard) >= ledger.Format5 {
			f.States = append(f.States, "rolled_back")
		}
	}
	if f.ParentTaskID != "" {
		parent, err := ledger.ParseTaskID(f.ParentTaskID)
		if err != nil {
			return page, problem.BadParameter.Errorf("parent_task_id %.80q is not a task ID", f.ParentTaskID)
		}
		f.ParentTaskID = parent.String()
		if err := n.RequireFormat(ctx, ledger.Format3, "the filter parent_task_id"); err != nil { // an older leader would ignore it
			return page, err
		}
	}
	if f.IdempotencyKey != "" {
		return n.listByKey(ctx, f, hidden)
	}
	if f.Last != 0 {
		return n.newest(ctx, f, hidden)
	}
	cur, err := problem.OpenCursor(n.CursorKey, "tasks", f.Cursor)
	if err != nil {
		return page, err
	}
	if cur.Shard == 0 {
		cur.Shard = 1
	}
	for size := 0; cur.Shard < n.Shards(); {
		f.Limit = limit - len(page.Tasks)
		a, err := n.listShard(ctx, route.MethodTasks, listRequest{Shard: cur.Shard, After: cur.After, Filter: f, Hidden: hidden}, n.tasksHere)
		if err != nil {
			return page, err
		}
		if a.missing {
			page.MissingShards = append(page.MissingShards, cur.Shard)
		}
		page.Tasks = append(page.Tasks, a.Tasks...)
		for i := range a.Tasks {
			size += payload(&a.Tasks[i])
		}
		if cur.After = a.Last; a.Last == nil {
			cur.Shard++
		}
		if (len(page.Tasks) >= limit || size >= route.PageBytes) && cur.Shard < n.Shards() {
			page.NextCursor = cur.Seal(n.CursorKey)
			break
		}
	}
	return page, nil
}

// queryOf converts a filter to a ledger query. Only the lease table knows whether a ready task is
// assigned, running or delayed, so results must also pass [Matches].
func (n *Tasks) queryOf(shard uint32, f *api.TaskFilter) ledger.Query {
	lq := ledger.Query{Peek: true, Fleet: f.FleetID, Action: f.Action, Target: f.Target, Session: f.SessionID}
	if f.ParentTaskID != "" {
		lq.Parent, _ = ledger.ParseTaskID(f.ParentTaskID) // list has validated it
	}
	for _, s := range f.States {
		st, _ := ledger.ParseState(s)
		if st == ledger.StateAssigned || st == ledger.StateRunning || st == ledger.StateSubmitted {
			lq.States = append(lq.States, ledger.StateReady)
		}
		lq.States = append(lq.States, st)
	}
	if d := n.LeaseTable(shard); d != nil && len(f.States) > 0 && !slices.Contains(f.States, ledger.StateReady.String()) {
		wantsDelayed := slices.Contains(f.States, ledger.StateSubmitted.String())
		lq.Ready = func(id *ledger.TaskID) bool { // skip queued tasks early, because few ready tasks are leased
			_, _, held := d.Overlay(*id)
			if !held && wantsDelayed {
				_, held = d.DeferralOf(*id)
			}
			return held
		}
	}
	return lq
}

// Matches reports whether a rendered task passes the state, agent, parent and time conditions of f.
func Matches(f *api.TaskFilter, t *api.Task) bool {
	if f.DeadLetters && !t.DeadLetter {
		return false
	}
	return (len(f.States) == 0 || slices.Contains(f.States, t.State)) && (f.AgentID == "" || t.AgentID == f.AgentID) &&
		(f.ParentTaskID == "" || t.ParentTaskID == f.ParentTaskID) && (f.Before.IsZero() || t.CreatedAt.Before(f.Before))
}

// tasksHere lists one shard on its leader.
func (n *Tasks) tasksHere(ctx context.Context, q listRequest) (listResponse, error) {
	m, err := n.CurrentShard(ctx, q.Shard)
	if err != nil {
		return listResponse{}, err
	}
	if q.Filter.IdempotencyKey != "" {
		return n.keyedHere(m, &q)
	}
	if q.Filter.RollbackFailed {
		return n.stuckHere(m, &q)
	}
	if list, ok, err := n.held(m, &q); err != nil {
		return listResponse{}, err
	} else if ok {
		return n.heldPage(m, list, &q)
	}
	lq := n.queryOf(q.Shard, &q.Filter)
	copy(lq.After[:], q.After)
	lq.Limit = max(q.Filter.Limit, stepTasks)
	out := listResponse{}
	if noTasksInStates(m, &lq) {
		return out, nil
	}
	for {
		var page ledger.Page
		var err error
		m.View(func(t *ledger.Tasks) { page, err = t.Scan(lq) })
		if err != nil {
			return out, problem.Internal(err)
		}
		for i := range page.Tasks {
			t, ok, err := n.renderMatch(m, page.Tasks[i], &q, ledger.AllPayloads)
			if err != nil || ok && out.add(t, page.Tasks[i].ID, q.Filter.Limit) {
				return out, err
			}
		}
		if !page.More {
			return out, nil
		}
		if lq.After = page.Next; ctx.Err() != nil {
			return out, ctx.Err()
		}
	}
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

func (w *waiters) applied(events []ledger.Event) {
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
	route.Handle(n.Router, route.MethodNewest, n.newestHere)
	route.Handle(n.Router, route.MethodOutput, n.outputHere)
	route.Handle(n.Router, route.MethodOutputs, n.outputsHere)
	n.OnNotice(route.NotifyOutput, n.outputGrew)
	route.Handle(n.Router, route.MethodDerived, n.derivedHere)
	route.Handle(n.Router, route.MethodMatchesKey, n.compareLocal)
	route.Handle(n.Router, route.MethodRetryPlan, n.retryPlanHere)
	route.Handle(n.Router, route.MethodRetention, n.retentionsHere)
	route.Handle(n.Router, route.MethodRelatedTasks, n.relatedLocal)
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
