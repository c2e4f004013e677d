package client

import (
	"context"
	"net/url"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Log returns the tail of a task's log. after is the Next cursor of the previous response, or
// empty. Log waits up to wait (at most a minute) for new output.
func (c *Client) Log(ctx context.Context, id, after string, wait time.Duration) (api.TaskLog, error) {
	q := query("after", after)
	if wait = max(min(wait, time.Minute), 0); wait > 0 {
		q.Set("wait", wait.String())
	}
	return get[api.TaskLog](ctx, c, requestTimeout+wait, "/v1/tasks/"+url.PathEscape(id)+"/logs", q)
}

// AppendLog writes output to a leased task's log at p.Offset, which makes a retry safe.
func (c *Client) AppendLog(ctx context.Context, id string, p api.LogPiece) (api.LogKept, error) {
	body := struct {
		api.LogPiece
		Offset int64 `json:"offset"` // also if it is 0: without an offset, the node appends
	}{p, p.Offset}
	return post[api.LogKept](ctx, c, requestTimeout, "/v1/tasks/"+url.PathEscape(id)+"/logs", body)
}
