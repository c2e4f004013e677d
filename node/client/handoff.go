package client

import (
	"context"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Offer offers a leased task to another agent or a person. It generates a key if o has none, so
// that a retry after a lost response is safe.
func (c *Client) Offer(ctx context.Context, o api.Offer) (api.Handoff, error) {
	if o.Key == "" {
		o.Key = newKey()
	}
	return post[api.Handoff](ctx, c, requestTimeout, "/v1/handoff", o)
}

// HandOver offers a handler's current task and waits for the response. If the offer is accepted,
// the task moves to the recipient, ctx is cancelled, and the handler's result is discarded.
// Otherwise the handler continues. If o names no recipient, the offer goes to the best agent that
// accepts handoffs.
func (c *Client) HandOver(ctx context.Context, t *Task, o api.Offer) (api.Handoff, error) {
	o.TaskID, o.AgentID, o.Epoch = t.TaskID, t.w.cfg.Manifest.AgentID, t.Epoch
	t.w.mu.Lock()
	t.held.offered = true
	t.w.mu.Unlock()
	offerCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout) // an immediate acceptance cancels ctx
	defer cancel()
	h, err := c.Offer(offerCtx, o)
	for err == nil && h.Open() && ctx.Err() == nil {
		var news api.Handoff
		if news, err = c.Handoff(ctx, h.HandoffID, time.Minute); err == nil {
			h = news
		}
	}
	if ctx.Err() == nil || h.HandoffID == "" {
		return h, err
	}
	last, stop := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer stop()
	return c.Handoff(last, h.HandoffID, 0) // it was probably accepted
}

// Handoff returns a handoff. It waits up to wait (at most a minute) for the recipient to respond.
func (c *Client) Handoff(ctx context.Context, id string, wait time.Duration) (api.Handoff, error) {
	q := query()
	if wait = max(min(wait, time.Minute), 0); wait > 0 {
		q.Set("wait", wait.String())
	}
	return get[api.Handoff](ctx, c, requestTimeout+wait, "/v1/handoff/"+segment(id), q)
}

// Handoffs lists the handoffs of unfinished tasks, or of one task.
func (c *Client) Handoffs(ctx context.Context, f api.HandoffFilter) (api.HandoffList, error) {
	return get[api.HandoffList](ctx, c, requestTimeout, "/v1/handoff", query("task_id", f.TaskID, "agent_id", f.AgentID, "fleet_id", f.FleetID,
		"key", f.Key, "state", f.State, "limit", strconv.Itoa(f.Limit)))
}

// AcceptHandoff accepts an offered task for a person, or for an agent that uses single requests. An
// agent that uses Work receives offered tasks automatically if its manifest accepts handoffs.
func (c *Client) AcceptHandoff(ctx context.Context, id string, r api.HandoffReply) (api.HandoffTaken, error) {
	return post[api.HandoffTaken](ctx, c, requestTimeout, "/v1/handoff/"+segment(id)+"/accept", r)
}

// RefuseHandoff declines an offer. The sender keeps the task.
func (c *Client) RefuseHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return post[api.Handoff](ctx, c, requestTimeout, "/v1/handoff/"+segment(id)+"/refuse", r)
}

// WithdrawHandoff cancels an offer on behalf of its sender.
func (c *Client) WithdrawHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return post[api.Handoff](ctx, c, requestTimeout, "/v1/handoff/"+segment(id)+"/withdraw", r)
}

// Inbox returns the pending items of an agent or a person. seen is the value from the previous
// response, or empty. Inbox waits up to wait (at most a minute) for the items to change.
func (c *Client) Inbox(ctx context.Context, who, seen string, wait time.Duration) (api.Inbox, error) {
	q := query("seen", seen)
	if wait = max(min(wait, time.Minute), 0); wait > 0 {
		q.Set("wait", wait.String())
	}
	return get[api.Inbox](ctx, c, requestTimeout+wait, "/v1/agents/"+segment(who)+"/inbox", q)
}
