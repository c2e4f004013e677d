package node

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Offer offers a leased task to another agent or a person.
func (n *Node) Offer(ctx context.Context, o api.Offer) (api.Handoff, error) {
	return on(n, func(c *core) (api.Handoff, error) { return c.handoffs.Offer(ctx, o) })
}

// Handoff returns a handoff. It waits up to wait for the recipient to respond.
func (n *Node) Handoff(ctx context.Context, id string, wait time.Duration) (api.Handoff, error) {
	return on(n, func(c *core) (api.Handoff, error) { return c.handoffs.Handoff(ctx, id, wait) })
}

// Handoffs lists handoffs.
func (n *Node) Handoffs(ctx context.Context, f api.HandoffFilter) (api.HandoffList, error) {
	return on(n, func(c *core) (api.HandoffList, error) { return c.handoffs.Handoffs(ctx, f) })
}

// AcceptHandoff transfers an offered task to the recipient.
func (n *Node) AcceptHandoff(ctx context.Context, id string, r api.HandoffReply) (api.HandoffTaken, error) {
	return on(n, func(c *core) (api.HandoffTaken, error) { return c.handoffs.Accept(ctx, id, r) })
}

// RefuseHandoff declines an offer. The sender keeps the task.
func (n *Node) RefuseHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return on(n, func(c *core) (api.Handoff, error) { return c.handoffs.Refuse(ctx, id, r) })
}

// WithdrawHandoff cancels an offer.
func (n *Node) WithdrawHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error) {
	return on(n, func(c *core) (api.Handoff, error) { return c.handoffs.Withdraw(ctx, id, r) })
}

// Inbox lists the pending items of an agent or a person.
func (n *Node) Inbox(ctx context.Context, who, seen string, wait time.Duration) (api.Inbox, error) {
	return on(n, func(c *core) (api.Inbox, error) { return c.handoffs.Inbox(ctx, who, seen, wait) })
}
