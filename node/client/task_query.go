package client

import (
	"context"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Tasks lists a page of tasks. The list ends with the first page that has no NextCursor.
func (c *Client) Tasks(ctx context.Context, f api.TaskFilter) (api.TaskPage, error) {
	return get[api.TaskPage](ctx, c, requestTimeout, "/v1/tasks", reading(ctx, taskQuery(&f)))
}

// CountTasks counts the tasks that a filter selects. If the result has a NextCursor, repeat the call with it.
func (c *Client) CountTasks(ctx context.Context, r api.TaskCountRequest) (api.TaskCount, error) {
	q := taskQuery(&r.TaskFilter)
	if r.GroupBy != "" {
		q.Set("group_by", r.GroupBy)
	}
	return get[api.TaskCount](ctx, c, requestTimeout, "/v1/task-count", reading(ctx, q))
}

// taskQuery encodes a filter as query parameters.
func taskQuery(f *api.TaskFilter) url.Values {
	q := query("limit", strconv.Itoa(f.Limit), "last", strconv.Itoa(f.Last), "cursor", f.Cursor, "newest", onlyTrue(f.Newest),
		"partial", onlyTrue(f.Partial), "rollback_failed", onlyTrue(f.RollbackFailed), "dead_letters", onlyTrue(f.DeadLetters),
		"retrying", onlyTrue(f.Retrying), "no_parent", onlyTrue(f.NoParent))
	if f.Customer != nil { // also an empty one, which the cluster refuses
		q.Set("customer", *f.Customer)
	}
	for name, value := range map[string]string{ // query would omit the name "0"
		"state": strings.Join(f.States, ","), "fleet_id": f.FleetID, "action": f.Action, "target": f.Target, "agent_id": f.AgentID,
		"session_id": f.SessionID, "parent_task_id": f.ParentTaskID, "idempotency_key": f.IdempotencyKey, "key": f.Key, "id": f.ID,
		"error": f.Error, "cause": f.Cause, "text": f.Text, "search": f.Search, "name": f.Name,
	} {
		if value != "" {
			q.Set(name, value)
		}
	}
	for name, at := range map[string]time.Time{"since": f.Since, "until": f.Until, "finished_since": f.FinishedSince, "finished_until": f.FinishedUntil} {
		if !at.IsZero() {
			q.Set(name, at.UTC().Format(time.RFC3339Nano))
		}
	}
	return q
}
