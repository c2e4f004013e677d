package client

import (
	"context"
	"errors"

	"github.com/quorate/quorate/node/api"
)

// Declare asks for the go for an effect. A refusal is an error, save that an
// action under way elsewhere is asked again as long as the client's patience
// lasts. Without an idempotency key nothing can be asked again: it is required.
func (c *Client) Declare(ctx context.Context, a api.ActionRequest) (api.ActionVerdict, error) {
	if err := readable(a.TaskSpec); err != nil {
		return api.ActionVerdict{}, err
	}
	return post[api.ActionVerdict](ctx, c, answerWithin+seconds(a.WaitSeconds), "/v1/actions", a)
}

// DeclareBatch declares up to api.MaxBatch intents; each gets its own verdict,
// in order.
func (c *Client) DeclareBatch(ctx context.Context, list []api.ActionRequest) ([]api.ActionVerdict, error) {
	v, err := post[struct {
		Actions []api.ActionVerdict `json:"actions"`
	}](ctx, c, answerWithin, "/v1/actions", list)
	return v.Actions, err
}

// Approve consents to a task.
func (c *Client) Approve(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	return post[api.Task](ctx, c, answerWithin, "/v1/tasks/"+segment(id)+"/approve", j)
}

// Reject ends a task that awaits approval.
func (c *Client) Reject(ctx context.Context, id string, j api.Judgement) (api.Task, error) {
	return post[api.Task](ctx, c, answerWithin, "/v1/tasks/"+segment(id)+"/reject", j)
}

// Resolve settles a task in doubt, or one whose rollback failed. Without an epoch it
// names the latest attempt, so that a delayed copy of the request cannot settle a later one.
func (c *Client) Resolve(ctx context.Context, id string, r api.Resolution) (api.Task, error) {
	path, fenced := "/v1/tasks/"+segment(id)+"/resolve", r
	if r.Epoch == 0 {
		t, err := c.Task(ctx, id, 0)
		if err != nil {
			return t, err
		}
		fenced.Epoch = t.Epoch
	}
	t, err := post[api.Task](ctx, c, answerWithin, path, fenced)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == "unknown_field" && r.Epoch == 0 { // a node of an older release
		return post[api.Task](ctx, c, answerWithin, path, r)
	}
	return t, err
}

// Rollback has a task's effect undone.
func (c *Client) Rollback(ctx context.Context, id, by, reason string) (api.Task, error) {
	return post[api.Task](ctx, c, answerWithin, "/v1/tasks/"+segment(id)+"/rollback", map[string]string{"by": by, "reason": reason})
}

// RollbackSession undoes a session, the last step first.
func (c *Client) RollbackSession(ctx context.Context, session string, r api.SessionRollback) (api.Task, error) {
	return post[api.Task](ctx, c, answerWithin, "/v1/sessions/"+segment(session)+"/rollback", r)
}

// SaveCheckpoint saves progress on a held task.
func (c *Client) SaveCheckpoint(ctx context.Context, id string, s api.SaveRequest) (api.Task, error) {
	return post[api.Task](ctx, c, answerWithin, "/v1/tasks/"+segment(id)+"/checkpoint", s)
}
