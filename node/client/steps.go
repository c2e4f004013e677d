package client

import (
	"context"
	"crypto/rand"
	"net/url"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Steps returns a page of the steps of a task that changed after the given number, which is 0 or the Next of the
// previous page. It waits up to wait (at most a minute) for one.
func (c *Client) Steps(ctx context.Context, id string, after uint64, wait time.Duration) (api.StepPage, error) {
	q := query("after", strconv.FormatUint(after, 10))
	if wait = max(min(wait, time.Minute), 0); wait > 0 {
		q.Set("wait", wait.String())
	}
	return get[api.StepPage](ctx, c, requestTimeout+wait, "/v1/tasks/"+url.PathEscape(id)+"/steps", q)
}

// RetryFrom is like [Client.Retry], but also runs the named step and all later ones again. Effects and received
// signals are kept.
func (c *Client) RetryFrom(ctx context.Context, id, step string) (api.Task, error) {
	return c.retryTask(ctx, id, map[string]string{"from_step": step})
}

// ForceRetry is like [Client.Retry], but also retries a failure that its workflow has gone past.
func (c *Client) ForceRetry(ctx context.Context, id string) (api.Task, error) {
	return c.retryTask(ctx, id, map[string]bool{"force": true})
}

// Dismiss takes a task off the list of dead letters. Its state is unchanged.
func (c *Client) Dismiss(ctx context.Context, id string) (api.Task, error) {
	return post[api.Task](ctx, c, requestTimeout, "/v1/tasks/"+url.PathEscape(id)+"/dismiss", struct{}{})
}

// Fork copies a task with the steps before in.FromStep, and returns the copy. The copy does not repeat the
// original's effects.
func (c *Client) Fork(ctx context.Context, id string, in api.ForkRequest) (api.Task, error) {
	if in.Key == "" { // the request may be repeated
		in.Key = rand.Text()
	}
	return post[api.Task](ctx, c, requestTimeout, "/v1/tasks/"+url.PathEscape(id)+"/fork", in)
}

// Continue ends a lease, and starts the task again with a new input and without steps. Its unread signals stay.
func (c *Client) Continue(ctx context.Context, id string, in api.ContinueRequest) (api.SettleVerdict, error) {
	return post[api.SettleVerdict](ctx, c, requestTimeout, "/v1/tasks/"+url.PathEscape(id)+"/continue", in)
}
