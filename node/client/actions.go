package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"github.com/quorate/quorate/node/api"
)

// Declare requests permission to perform an effect. A rejection is returned as an error. If another
// instance is performing the action, Declare retries for up to [Config.Patience]. An idempotency
// key is required, so that retries are safe.
func (c *Client) Declare(ctx context.Context, a api.ActionRequest) (api.ActionVerdict, error) {
	if err := validateUTF8(a.TaskSpec); err != nil {
		return api.ActionVerdict{}, err
	}
	a.CreatorTaskID = cmp.Or(a.CreatorTaskID, api.CreatorOr(ctx, c.creator)) // a node of format 4 reads only the field
	v, err := post[api.ActionVerdict](ctx, c, requestTimeout+seconds(a.WaitSeconds), "/v1/actions", a)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "unknown_field" && a.CreatorTaskID != "" { // an older node
		a.CreatorTaskID = ""
		return c.Declare(api.WithCreator(ctx, ""), a)
	}
	return v, err
}

// DeclareBatch declares up to api.MaxBatch intents and returns one verdict per intent, in order.
func (c *Client) DeclareBatch(ctx context.Context, list []api.ActionRequest) ([]api.ActionVerdict, error) {
	v, err := post[struct {
		Actions []api.ActionVerdict `json:"actions"`
	}](ctx, c, requestTimeout, "/v1/actions", list)
	return v.Actions, err
}

// SubmitActionDocument submits the JSON of a Works With Agents action document, and returns the ID of its task.
func (c *Client) SubmitActionDocument(ctx context.Context, document json.RawMessage) (string, error) {
	v, err := post[api.SubmitVerdict](ctx, c, requestTimeout, "/wwa/v1/actions", document)
	return v.TaskID, err
}

// ActionResult returns a task's result and audit entry in the Works With Agents format.
func (c *Client) ActionResult(ctx context.Context, taskID string) (json.RawMessage, error) {
	return get[json.RawMessage](ctx, c, requestTimeout, "/wwa/v1/actions/"+segment(taskID), nil)
}

// Approve approves a task.
func (c *Client) Approve(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	return post[api.Task](ctx, c, requestTimeout, "/v1/tasks/"+segment(id)+"/approve", j)
}

// Reject cancels a task that awaits approval.
func (c *Client) Reject(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	return post[api.Task](ctx, c, requestTimeout, "/v1/tasks/"+segment(id)+"/reject", j)
}

// Resolve records the outcome of a task that is in state unknown or whose rollback failed. If r has
// no epoch, Resolve uses that of the latest attempt, so that a delayed copy of the request cannot
// resolve a later attempt.
func (c *Client) Resolve(ctx context.Context, id string, r api.Resolution) (api.Task, error) {
	path, fenced := "/v1/tasks/"+segment(id)+"/resolve", r
	if r.Epoch == 0 {
		t, err := c.Task(ctx, id, 0)
		if err != nil {
			return t, err
		}
		fenced.Epoch = t.Epoch
	}
	t, err := post[api.Task](ctx, c, requestTimeout, path, fenced)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "unknown_field" && r.Epoch == 0 { // a node of an older release
		return post[api.Task](ctx, c, requestTimeout, path, r)
	}
	return t, err
}

// Rollback starts undoing a task's effect.
func (c *Client) Rollback(ctx context.Context, id, by, reason string) (api.Task, error) {
	return post[api.Task](ctx, c, requestTimeout, "/v1/tasks/"+segment(id)+"/rollback", map[string]string{"by": by, "reason": reason})
}

// RollbackSession undoes a session's tasks in reverse order.
func (c *Client) RollbackSession(ctx context.Context, session string, r api.SessionRollback) (api.Task, error) {
	return post[api.Task](ctx, c, requestTimeout, "/v1/sessions/"+segment(session)+"/rollback", r)
}

// SaveCheckpoint saves progress on a leased task.
func (c *Client) SaveCheckpoint(ctx context.Context, id string, s api.SaveRequest) (api.Task, error) {
	return post[api.Task](ctx, c, requestTimeout, "/v1/tasks/"+segment(id)+"/checkpoint", s)
}
