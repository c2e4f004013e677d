package a2a

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

type taskParams struct {
	Tenant        string `json:"tenant"`
	ID            string `json:"id"`
	HistoryLength *int   `json:"historyLength"`
}

// taskOf returns a task. If tenant is set, the task must belong to that fleet.
func (s *server) taskOf(ctx context.Context, tenant, id string) (api.Task, error) {
	t, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: id})
	if err == nil && tenant != "" && tenant != t.FleetID {
		err = problem.NoTask(id)
	}
	return t, err
}

func (s *server) get(ctx context.Context, c *call, in *taskParams) error {
	if h := in.HistoryLength; h != nil && *h < 0 {
		return problem.BadMessage.Errorf("historyLength is %d; must not be negative", *h)
	}
	t, err := s.taskOf(ctx, in.Tenant, in.ID)
	if err == nil {
		t, err = s.withQuestion(ctx, t)
	}
	if err != nil {
		return err
	}
	return c.respond(s.explained(ctx, &t, in.HistoryLength))
}

func (s *server) subscribe(ctx context.Context, c *call, in *taskParams) error {
	t, err := s.taskOf(ctx, in.Tenant, in.ID)
	if err != nil {
		return err
	}
	if st := statusOf(&t); st.Ended() {
		return problem.RPCUnsupported(t.TaskID, "call GetTask for its outcome", "task %s has finished and will have no more updates", t.TaskID)
	}
	return s.follow(ctx, c, t, nil, func(*api.Task) bool { return false }) // a subscription ends only with its task
}

func (s *server) cancel(ctx context.Context, c *call, in *taskParams) error {
	t, err := s.taskOf(ctx, in.Tenant, in.ID)
	if err != nil {
		return err
	}
	if st := statusOf(&t); st.Ended() {
		return problem.NotCancelable(t.TaskID, t.State)
	}
	if t, err = tasks.CancelOp.Call(ctx, s.table, ops.ID(in.ID, tasks.ReasonBody{Reason: "cancelled over A2A"})); err != nil {
		if e := problem.From(err); e.Code == "bad_state" {
			return problem.NotCancelable(in.ID, cmp.Or(e.State, "over"))
		}
		return err
	}
	return c.respond(s.withHistory(ctx, &t, nil))
}

type listParams struct {
	Tenant        string    `json:"tenant"`
	ContextID     string    `json:"contextId"`
	Status        string    `json:"status"`
	PageSize      *int      `json:"pageSize"`
	PageToken     string    `json:"pageToken"`
	HistoryLength *int      `json:"historyLength"`
	After         time.Time `json:"statusTimestampAfter"`
	Artifacts     bool      `json:"includeArtifacts"`
}

type listResult struct {
	Tasks    []*a2awire.Task `json:"tasks"`
	Next     string          `json:"nextPageToken"`
	PageSize int             `json:"pageSize"`
	Total    int             `json:"totalSize"`
}

const (
	defaultPage = 50
	maxPage     = 100
)

// states maps each A2A state to the task states that can correspond to it.
var states = map[string][]string{
	a2awire.StateSubmitted: {"submitted", "ready"}, a2awire.StateWorking: {"assigned", "running", "rolling_back", "unknown"},
	a2awire.StateAuth: {"awaiting_approval", "unknown"}, a2awire.StateCompleted: {"completed"}, a2awire.StateFailed: {"failed", "timed_out", "rolled_back"},
	a2awire.StateCanceled: {"cancelled", "rolled_back"}, a2awire.StateRejected: {"cancelled"}, a2awire.StateInput: {"submitted", "ready", "assigned", "running"},
}

// pageCursor is a position in the task list. The field before selects a batch of tasks by creation time. The
// fields millis (the update time) and id give the position within that batch.
type pageCursor struct {
	before int64 // Unix milliseconds; 0 means now
	millis int64
	id     string // empty at the start of a batch
}

func (l pageCursor) token() string {
	return base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, "%d %d %s.", l.before, l.millis, l.id))
}

func (in *listParams) check() (size int, at pageCursor, err *api.Error) {
	if in.Status == "TASK_STATE_UNSPECIFIED" { // the protocol's zero value, which generated clients send for no filter
		in.Status = ""
	}
	size = defaultPage
	if in.PageSize != nil {
		size = *in.PageSize
	}
	switch {
	case size < 1 || size > maxPage:
		return 0, at, problem.BadMessage.Errorf("pageSize is %d; must be 1 to %d", size, maxPage)
	case in.HistoryLength != nil && *in.HistoryLength < 0:
		return 0, at, problem.BadMessage.Errorf("historyLength is %d; must not be negative", *in.HistoryLength)
	case in.Status != "" && states[in.Status] == nil:
		return 0, at, problem.BadMessage.Errorf("status %.40q is not a valid task state", in.Status)
	case in.PageToken == "":
		return size, at, nil
	}
	b, bad := base64.RawURLEncoding.DecodeString(in.PageToken)
	if n, _ := fmt.Sscanf(string(b), "%d %d %s", &at.before, &at.millis, &at.id); bad != nil || n != 3 || !strings.HasSuffix(at.id, ".") {
		return 0, at, problem.BadMessage.Errorf("pageToken is invalid; use the nextPageToken from ListTasks")
	}
	at.id = strings.TrimSuffix(at.id, ".")
	return size, at, nil
}

// byUpdateDesc orders tasks by update time, newest first.
func byUpdateDesc(a, b *api.Task) int {
	return cmp.Or(cmp.Compare(b.UpdatedAt.UnixMilli(), a.UpdatedAt.UnixMilli()), cmp.Compare(b.TaskID, a.TaskID))
}

const (
	maxBatchesPerPage      = 10      // maximum batches scanned to fill one page
	truncatedProgressBytes = 1 << 20 // bytes of progress data above which a batch may have been truncated
)

// listBatch returns one batch of the newest tasks created before the given time. The result next is the time
// to pass for the following batch, or 0 if there is none.
func (s *server) listBatch(ctx context.Context, in *listParams, before int64) (found []api.Task, next int64, err error) {
	f := api.TaskFilter{FleetID: in.Tenant, SessionID: in.ContextID, States: states[in.Status], Last: api.MaxPage, Brief: true}
	if before != 0 {
		f.Before = time.UnixMilli(before)
	}
	page, err := tasks.ListOp.Call(ctx, s.table, f)
	if err != nil {
		return nil, 0, err
	}
	found = page.Tasks
	size := 0
	for i := range found {
		size += len(found[i].Progress)
	}
	if len(found) == api.MaxPage || size > truncatedProgressBytes { // the batch may lack some tasks from its oldest millisecond, so leave those to the next batch
		oldest := found[len(found)-1].CreatedAt.UnixMilli()
		if next = oldest; found[0].CreatedAt.UnixMilli() != oldest {
			next++
			found = slices.DeleteFunc(found, func(t api.Task) bool { return t.CreatedAt.UnixMilli() == oldest })
		}
	}
	if next == 0 { // the task that gave its ID to a context is the oldest in it
		t, ok, err := s.contextTask(ctx, in.Tenant, in.ContextID)
		if err != nil {
			return nil, 0, err
		}
		if ok {
			found = append(found, t)
		}
	}
	if err := s.addQuestions(ctx, in.Tenant, found); err != nil {
		return nil, 0, err
	}
	found = slices.DeleteFunc(found, func(t api.Task) bool {
		return in.Status != "" && statusOf(&t).State != in.Status || !in.After.IsZero() && t.UpdatedAt.Before(in.After)
	})
	slices.SortFunc(found, func(a, b api.Task) int { return byUpdateDesc(&a, &b) })
	return found, next, nil
}

// list implements ListTasks. It reads tasks in batches of 1,000, newest first, and orders each
// batch by update time.
func (s *server) list(ctx context.Context, c *call, in *listParams) error {
	size, at, bad := in.check()
	if bad != nil {
		return bad
	}
	out := listResult{Tasks: []*a2awire.Task{}, PageSize: size}
	var list []api.Task
	for range maxBatchesPerPage {
		found, next, err := s.listBatch(ctx, in, at.before)
		if err != nil {
			return err
		}
		out.Total += len(found)
		if at.id != "" {
			before := &api.Task{TaskID: at.id, UpdatedAt: time.UnixMilli(at.millis)}
			found = slices.DeleteFunc(found, func(t api.Task) bool { return byUpdateDesc(before, &t) >= 0 })
		}
		if free := size - len(list); len(found) > free {
			list = append(list, found[:free]...)
			last := &list[size-1]
			out.Next = pageCursor{at.before, last.UpdatedAt.UnixMilli(), last.TaskID}.token()
			break
		}
		list = append(list, found...)
		if at, out.Next = (pageCursor{before: next}), ""; next == 0 {
			break
		}
		if out.Next = at.token(); len(list) == size {
			break
		}
	}
	none := 0
	if in.HistoryLength == nil {
		in.HistoryLength = &none
	}
	for i := range list {
		out.Tasks = append(out.Tasks, s.shown(ctx, in, &list[i]))
	}
	return c.respond(out)
}

// shown renders a task with the artifacts and history that the request asks for.
func (s *server) shown(ctx context.Context, in *listParams, t *api.Task) *a2awire.Task {
	if in.Artifacts || *in.HistoryLength > 0 {
		if whole, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: t.TaskID}); err == nil {
			whole.State, whole.Progress = t.State, t.Progress // as listed, with any question
			t = &whole
		}
	}
	x := s.withHistory(ctx, t, in.HistoryLength)
	if !in.Artifacts {
		x.Artifacts = nil
	}
	return x
}
