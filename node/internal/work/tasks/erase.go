package tasks

import (
	"cmp"
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Erase deletes the payloads of a finished task and of the tasks that were created from it, together with their
// logs, messages and notes. Each node then removes the text from its files. Erase is safe to repeat, and a repeat
// finishes the work of a call that failed.
func (n *Tasks) Erase(ctx context.Context, id, reason string) (api.Task, error) {
	tid, by, err := n.taskAndCaller(ctx, id)
	if err != nil {
		return api.Task{}, err
	}
	whole := n.FormatOf(spec.ControlShard) >= ledger.Format3 // older releases lack the RPC and the command
	family, hooks := []ledger.TaskID{tid}, []ledger.TaskID(nil)
	if whole {
		if family, hooks, err = n.family(ctx, tid); err != nil {
			return api.Task{}, err
		}
	}
	byShard := make([][]ledger.Command, n.Shards)
	for _, id := range family[1:] {
		byShard[id.Shard()] = append(byShard[id.Shard()], &ledger.Erase{ID: id, By: by, Reason: "with task " + tid.String()})
	}
	root := &ledger.Erase{ID: tid, By: by, Reason: spec.SanitizeText(reason)}
	_, missing := n.Commit(ctx, tid.Shard(), root, func(o ledger.Outcome) *api.Error { return problem.Refused(o, tid) })
	if missing != nil && !isNotFound(missing) { // retention may have deleted the task, but not its copies
		return api.Task{}, missing
	}
	all := slices.Concat(family, hooks)
	n.forgetOutput(all)
	for shard := uint32(1); whole && shard < n.Shards; shard++ {
		for ids := range slices.Chunk(all, ledger.MaxErased) {
			byShard[shard] = append(byShard[shard], &ledger.EraseCopies{Tasks: ids})
		}
		if err := n.commitErasures(ctx, shard, byShard[shard]); err != nil {
			return api.Task{}, err
		}
	}
	t, err := n.readTask(ctx, tid)
	if missing == nil && isNotFound(err) { // retention had left only its notes
		t, err = api.Task{TaskID: id}, nil
		t.Erased = true
	}
	return t, err
}

func isNotFound(err error) bool {
	e := problem.FromOrNil(err)
	return e != nil && e.Code == "task_not_found"
}

func (n *Tasks) commitErasures(ctx context.Context, shard uint32, cmds []ledger.Command) error {
	for batch := range slices.Chunk(cmds, api.MaxPage) {
		for _, r := range n.Do(ctx, shard, batch) {
			if r.Err != nil {
				return r.Err
			}
			if o := r.Outcome; o.Code != ledger.OK && o.Code != ledger.NotFound {
				return problem.Refused(o, o.ID)
			}
		}
	}
	return nil
}

// family returns a task followed by the descendants that its steps created, and the hook tasks of all of them.
// It fails if a descendant has not finished.
func (n *Tasks) family(ctx context.Context, root ledger.TaskID) (family, hooks []ledger.TaskID, err error) {
	seen := map[derivedRequest]bool{}
	for queue := []derivedRequest{{ID: root}}; len(queue) > 0; queue = queue[1:] {
		q := queue[0]
		if seen[q] {
			continue
		}
		seen[q] = true
		a, err := route.OnLeader(ctx, n.Router, q.ID.Shard(), route.MethodDerived, q, n.derivedHere)
		switch {
		case err != nil:
			return nil, nil, err
		case a.Foreign:
			continue
		case a.Unfinished && q.ID == root: // the ledger explains the rejection
			return []ledger.TaskID{root}, nil, nil
		case a.Unfinished:
			return nil, nil, problem.Refused(ledger.Outcome{Code: ledger.BadState, State: a.State, Detail: "it is a child or fork of task " + cmp.Or(q.Parent, root).String() + " and has not finished"}, q.ID)
		}
		family, hooks = append(family, q.ID), append(hooks, a.Hooks...)
		for _, id := range a.Children {
			queue = append(queue, derivedRequest{ID: id, Parent: q.ID})
		}
		for _, f := range a.Searches {
			found, err := n.searchDerived(ctx, q.ID, f)
			if err != nil {
				return nil, nil, err
			}
			queue = append(queue, found...)
		}
	}
	return family, hooks, nil
}

// searchDerived lists the children and forks of a task among the tasks that match f.
func (n *Tasks) searchDerived(ctx context.Context, of ledger.TaskID, f api.TaskFilter) (found []derivedRequest, err error) {
	for {
		page, err := n.Tasks(ctx, f)
		for i := range page.Tasks {
			id, _ := ledger.ParseTaskID(page.Tasks[i].TaskID)
			switch of.String() {
			case page.Tasks[i].ForkedFrom:
				found = append(found, derivedRequest{ID: id})
			case page.Tasks[i].ParentTaskID:
				found = append(found, derivedRequest{ID: id, Parent: of})
			}
		}
		if err != nil || page.NextCursor == "" {
			return found, err
		}
		f.Cursor = page.NextCursor
	}
}

// derivedRequest asks a shard's leader for the tasks that were created from a task.
type derivedRequest struct {
	ID     ledger.TaskID `json:"id"`
	Parent ledger.TaskID `json:"parent,omitzero"` // the task whose step refers to it
}

type derivedResponse struct {
	Foreign    bool             `json:"foreign,omitempty"` // Parent did not create the task, but found it by its idempotency key
	Unfinished bool             `json:"unfinished,omitempty"`
	State      ledger.State     `json:"state,omitempty"`
	Hooks      []ledger.TaskID  `json:"hooks,omitempty"`
	Children   []ledger.TaskID  `json:"children,omitempty"`
	Searches   []api.TaskFilter `json:"searches,omitempty"` // for the forks, and the children whose steps were deleted
}

func (n *Tasks) derivedHere(ctx context.Context, q derivedRequest) (a derivedResponse, err error) {
	m, err := n.CurrentShard(ctx, q.ID.Shard())
	if err != nil {
		return a, err
	}
	m.View(func(l *ledger.Tasks) {
		var t ledger.Task
		var found bool
		if t, found, err = l.Peek(q.ID); !found || err != nil {
			return
		}
		a.State, a.Unfinished = t.State, !t.State.Terminal()
		if a.Foreign = !q.Parent.IsZero() && (t.Spec.Parent != q.Parent || !t.Steps.Owned); !a.Foreign && !a.Unfinished {
			a.Hooks, a.Children, err = l.Derived(q.ID)
		}
		if t.Steps.Rewinds > 0 {
			a.Searches = append(a.Searches, api.TaskFilter{ParentTaskID: q.ID.String(), Limit: api.MaxPage})
		}
		if len(t.Steps.Forks()) > 0 {
			a.Searches = append(a.Searches, api.TaskFilter{FleetID: t.Spec.Fleet, Action: t.Spec.Action, Target: t.Spec.Target, Limit: api.MaxPage})
		}
	})
	return a, err
}
