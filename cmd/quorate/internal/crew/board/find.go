package board

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/client"
)

// idLength is the length of a whole task ID.
const idLength = 27

// maxCandidates limits the tasks that the error for an ambiguous prefix lists.
const maxCandidates = 5

// Find returns the task with the given ID, or the only task of the named backlog whose ID begins with it.
// An empty name means every backlog.
func Find(ctx context.Context, c *client.Client, fleet, name, id string) (api.Task, error) {
	if len(id) >= idLength {
		t, err := c.Task(ctx, id, 0)
		if err == nil {
			err = loadDecision(ctx, c, &t)
		}
		return t, err
	}
	tasks, err := Tasks(ctx, c, fleet, name)
	tasks = slices.DeleteFunc(tasks, func(t api.Task) bool { return id == "" || !strings.HasPrefix(t.TaskID, id) })
	switch {
	case err != nil:
		return api.Task{}, err
	case len(tasks) == 0:
		return api.Task{}, fmt.Errorf("no task of the backlog has an ID that begins with %.40q; `quorate crew` lists them", id)
	case len(tasks) == 1:
		return tasks[0], nil
	}
	var list []string
	for _, it := range Items(tasks[:min(len(tasks), maxCandidates)]) {
		list = append(list, fmt.Sprintf("%s (%.40s)", it.TaskID, oneLine(it.Title)))
	}
	return api.Task{}, fmt.Errorf("%d task IDs begin with %s, such as %s; give more characters", len(tasks), id, strings.Join(list, ", "))
}

// Expand replaces the prefixes among ids with whole IDs. It does not look up a whole ID, whose task may be deleted.
func Expand(ctx context.Context, c *client.Client, fleet, name string, ids []string) error {
	for i, id := range ids {
		if len(id) < idLength {
			t, err := Find(ctx, c, fleet, name, id)
			if err != nil {
				return err
			}
			ids[i] = t.TaskID
		}
	}
	return nil
}

func loadDecision(ctx context.Context, c *client.Client, t *api.Task) error {
	return backlog.LoadDecision(t, func(id string) ([]api.Step, error) { return c.AllSteps(ctx, id) })
}
