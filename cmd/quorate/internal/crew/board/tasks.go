package board

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// Tasks returns all tasks of a backlog with their checkpoints, oldest first. An empty fleet means
// every fleet that the caller may read. If states are given, it returns only the tasks in them.
func Tasks(ctx context.Context, c *client.Client, fleet, name string, states ...string) ([]api.Task, error) {
	var all []api.Task
	f := api.TaskFilter{FleetID: fleet, Action: backlog.Action, Target: name, States: states, Limit: api.MaxPage}
	for {
		page, err := c.Tasks(ctx, f)
		if err != nil {
			return nil, err
		}
		all = append(all, page.Tasks...)
		if f.Cursor = page.NextCursor; f.Cursor == "" {
			break
		}
	}
	for i := range all {
		if err := loadDecision(ctx, c, &all[i]); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b api.Task) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.TaskID, b.TaskID))
	})
	return all, nil
}

// Items returns the report items of tasks. The result is never nil.
func Items(tasks []api.Task) []backlog.Item {
	return backlog.Items(tasks)
}

// Deleted reports whether err means that the cluster does not have a task.
func Deleted(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Code == "task_not_found"
}
