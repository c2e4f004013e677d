package tasks

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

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
