package client

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
)

// CancelTree cancels a task and all its descendants, using as many requests as needed.
func (c *Client) CancelTree(ctx context.Context, id, reason string) (api.Cancelled, error) {
	if c.patience > 0 { // the cancel request has a long timeout, so first check that the cluster responds
		if _, err := c.Task(ctx, id, 0); err != nil {
			return api.Cancelled{}, err
		}
	}
	return c.cancelMany(ctx, "/v1/tasks/"+segment(id)+"/cancel_tree", map[string]string{"reason": reason})
}

// CancelSession cancels a session's unfinished tasks, using as many requests as needed.
func (c *Client) CancelSession(ctx context.Context, session string, r api.SessionCancel) (api.Cancelled, error) {
	if c.patience > 0 {
		if _, err := c.Tasks(ctx, api.TaskFilter{FleetID: r.FleetID, SessionID: session, Limit: 1}); err != nil {
			return api.Cancelled{}, err
		}
	}
	return c.cancelMany(ctx, "/v1/sessions/"+segment(session)+"/cancel", r)
}

// cancelMany repeats the request while tasks remain and each request makes progress.
func (c *Client) cancelMany(ctx context.Context, path string, in any) (all api.Cancelled, err error) {
	for {
		v, err := post[api.Cancelled](ctx, c, cancelTimeout, path, in)
		if err != nil {
			return all, err
		}
		all = api.Cancelled{Cancelled: all.Cancelled + v.Cancelled, InDoubt: v.InDoubt, More: v.More}
		if !v.More || v.Cancelled == 0 {
			return all, nil
		}
	}
}

// cancelTimeout is the timeout of one request, which cancels up to 10,000 tasks.
const cancelTimeout = time.Minute
