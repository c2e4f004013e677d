package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// sessionUndos tells which tasks of a session need no rollback of their own.
type sessionUndos struct {
	parents map[string]string // of the children
	covered map[string]bool   // the verify, rollback and check tasks, and the children that have an undo step
}

// covers reports whether a task is undone by a workflow of its session, or is itself part of a rollback.
func (u *sessionUndos) covers(id string) bool {
	for ; id != ""; id = u.parents[id] {
		if u.covered[id] {
			return true
		}
	}
	return false
}

// undosOf asks the workflows among a session's tasks for the children that their undo steps cover.
func (n *Tasks) undosOf(ctx context.Context, session []api.Task) (*sessionUndos, error) {
	u := &sessionUndos{parents: map[string]string{}, covered: map[string]bool{}}
	if n.FormatOf(spec.ControlShard) < ledger.Format6 { // an older leader cannot answer
		return u, nil
	}
	for i := range session {
		t := &session[i]
		if t.CreatedByStep {
			u.parents[t.TaskID] = t.ParentTaskID
		}
		if t.Role != "" {
			u.covered[t.TaskID] = true
		}
		if t.Undos == 0 && t.UndoCause == "" && t.RetriedAt == nil {
			continue
		}
		id, err := n.TaskID(t.TaskID)
		if err != nil {
			return nil, err
		}
		children, err := route.OnLeader(ctx, n.Router, id.Shard(), route.MethodCoveredChildren, id, n.coveredChildrenHere)
		if err != nil {
			return nil, err
		}
		for _, child := range children {
			u.covered[child.String()] = true
		}
	}
	return u, nil
}

func (n *Tasks) coveredChildrenHere(ctx context.Context, id ledger.TaskID) (children []ledger.TaskID, err error) {
	m, err := n.CurrentShard(ctx, id.Shard())
	if err != nil {
		return nil, err
	}
	m.View(func(t *task.Tasks) { children, err = t.CoveredChildren(id) })
	if err != nil {
		return nil, problem.Internal(err)
	}
	return children, nil
}
