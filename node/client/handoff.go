package client

import (
	"context"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Offer offers a held task to another agent or a person. Without a key it gets one, so
// that repeating it after a lost answer is safe.
func (c *Client) Offer(ctx context.Context, o api.Offer) (api.Handoff, error) {
	if o.Key == "" {
		o.Key = newKey()
	}
	return post[api.Handoff](ctx, c, answerWithin, "/v1/handoff", o)
}

// HandOver offers the task that a handler performs, and waits for the answer. When it is
// accepted, the task is another agent's, ctx ends, and what the handler returns is
// dropped. Otherwise the handler goes on. Without a receiver the best agent that takes
// handoffs is asked.
func (c *Client) HandOver(ctx context.Context, t *Task, o api.Offer) (api.Handoff, error) {
	o.TaskID, o.AgentID, o.Epoch = t.TaskID, t.w.cfg.Manifest.AgentID, t.Epoch
	t.w.mu.Lock()
	t.held.offered = true
	t.w.mu.Unlock()
	told, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerWithin) // ctx may end with the offer: some accept at once
	defer cancel()
	h, err := c.Offer(told, o)
	for err == nil && h.Open() && ctx.Err() == nil {
		var news api.Handoff
		if news, err = c.Handoff(ctx, h.HandoffID, time.Minute); err == nil {
			h = news
		}
	}
	if ctx.Err() == nil || h.HandoffID == "" {
		return h, err
	}
	last, stop := context.WithTimeout(context.WithoutCancel(ctx), answerWithin)
	defer stop()
	return c.Handoff(last, h.HandoffID, 0) // most likely it is accepted
}

// Handoff reads a handoff, waiting up to wait (at most a minute) for an answer to it.
func (c *Client) Handoff(ctx context.Context, id string, wait time.Duration) (api.Handoff, error) {
	q := query()
	if wait = max(min(wait, time.Minute), 0); wait > 0 {
		q.Set("wait", wait.String())
	}
	return get[api.Handoff](ctx, c, answerWithin+wait, "/v1/handoff/"+segment(id), q)
}

// Handoffs lists handoffs of tasks that have not ended, or those of one task.
func (c *Client) Handoffs(ctx context.Context, f api.HandoffFilter) (api.HandoffList, error) {
	return get[api.HandoffList](ctx, c, answerWithin, "/v1/handoff", query("task_id", f.TaskID, "agent_id", f.AgentID, "fleet_id", f.FleetID,
		"key", f.Key, "state", f.State, "limit", strconv.Itoa(f.Limit)))
}

// AcceptHandoff takes an offered task, for an agent that works by single calls, or for a
// person. Agents of Work get offered tasks as any others, if their manifest says that
// they take handoffs.
func (c *Client) AcceptHandoff(ctx context.Context, id string, r api.HandoffReply) (api.HandoffTaken, error) {
	return post[api.HandoffTaken](ctx, c, answerWithin, "/v1/handoff/"+segment(id)+"/accept", r)
}

// RefuseHandoff leaves an offered task with its sender.
func (c *Client) RefuseHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return post[api.Handoff](ctx, c, answerWithin, "/v1/handoff/"+segment(id)+"/refuse", r)
}

// WithdrawHandoff takes an offer back, as its sender.
func (c *Client) WithdrawHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return post[api.Handoff](ctx, c, answerWithin, "/v1/handoff/"+segment(id)+"/withdraw", r)
}

// Inbox reads what waits for an agent or a person. seen is that of the answer before, or
// empty; it waits up to wait (at most a minute) until something else is there.
func (c *Client) Inbox(ctx context.Context, who, seen string, wait time.Duration) (api.Inbox, error) {
	q := query("seen", seen)
	if wait = max(min(wait, time.Minute), 0); wait > 0 {
		q.Set("wait", wait.String())
	}
	return get[api.Inbox](ctx, c, answerWithin+wait, "/v1/agents/"+segment(who)+"/inbox", q)
}
