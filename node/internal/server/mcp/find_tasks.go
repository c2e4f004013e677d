package mcp

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

var findTasksTool = row("find_tasks", "List and count tasks, newest first.",
	`{"type":"object","properties":{"search":{"type":"string","description":"ID, key, action:target, session, agent or text"},"state":{"type":"string","description":"also retrying, dead_letter"},"error":{"type":"string"},"since":{"type":"string","description":"submitted; RFC 3339"},"until":{"type":"string"},"cursor":{"type":"string"}}}`,
	[]string{"list_tasks", "count_tasks"}, (*server).findTasks).readOnly()

type findTasksArgs struct {
	Search string    `json:"search"`
	State  string    `json:"state"`
	Error  string    `json:"error"`
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
	Cursor string    `json:"cursor"`
}

type foundTasks struct {
	Tasks   []toolOutput `json:"tasks"`
	Count   int          `json:"count,omitempty"` // only on the first page, like AtLeast
	AtLeast int          `json:"count_at_least,omitempty"`
	Cursor  string       `json:"cursor,omitempty"`
	Next    string       `json:"next,omitempty"`
}

func (s *server) findTasks(ctx context.Context, in *findTasksArgs) (any, error) {
	filter := api.TaskFilter{Search: in.Search, Error: in.Error, Since: in.Since, Until: in.Until}
	switch in.State {
	case "":
	case "retrying":
		filter.Retrying = true
	case "dead_letter":
		filter.DeadLetters = true
	default:
		filter.States = []string{in.State}
	}
	paged := filter
	paged.Newest, paged.Brief = true, true
	paged.Limit, paged.Cursor = maxRows, in.Cursor
	page, err := s.readTasks(ctx, paged)
	if err != nil {
		return nil, err
	}
	out := foundTasks{Tasks: []toolOutput{}, Cursor: page.NextCursor}
	for i := range page.Tasks {
		t := &page.Tasks[i]
		out.Tasks = append(out.Tasks, toolOutput{TaskID: t.TaskID, State: t.State, Do: t.Action + ":" + t.Target, Error: api.ErrorCause(t.LastError)})
	}
	if out.Cursor != "" {
		out.Next = "more may match: call again with cursor"
	}
	if in.Cursor != "" {
		return out, nil
	}
	count, err := tasks.CountOp.Call(ctx, s.table, api.TaskCountRequest{TaskFilter: filter})
	if count.Exact {
		out.Count = count.Count
	} else {
		out.AtLeast = max(count.Count, len(out.Tasks))
	}
	return out, err
}
