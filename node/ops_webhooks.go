package node

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// PutWebhook creates or updates a webhook.
func (n *Node) PutWebhook(ctx context.Context, in api.NewWebhook) (api.Webhook, error) {
	return on(n, func(c *core) (api.Webhook, error) { return c.webhooks.PutWebhook(ctx, in) })
}

// Webhooks lists the webhooks and the host allowlist.
func (n *Node) Webhooks(ctx context.Context) (api.WebhookList, error) {
	return on(n, func(c *core) (api.WebhookList, error) { return c.webhooks.Webhooks(ctx) })
}

// RemoveWebhook deletes a webhook.
func (n *Node) RemoveWebhook(ctx context.Context, name, by string) error {
	_, err := on(n, func(c *core) (struct{}, error) { return struct{}{}, c.webhooks.RemoveWebhook(as(ctx, by), name) })
	return err
}

// TestWebhook sends a test event to a webhook.
func (n *Node) TestWebhook(ctx context.Context, name string) (api.WebhookTest, error) {
	return on(n, func(c *core) (api.WebhookTest, error) { return c.webhooks.TestWebhook(ctx, name) })
}

// AllowHost adds a host to the webhook allowlist.
func (n *Node) AllowHost(ctx context.Context, host, by string) (api.AllowedHost, error) {
	return on(n, func(c *core) (api.AllowedHost, error) { return c.webhooks.AllowHost(as(ctx, by), host) })
}

// ForbidHost removes a host from the webhook allowlist.
func (n *Node) ForbidHost(ctx context.Context, host, by string) error {
	_, err := on(n, func(c *core) (struct{}, error) { return struct{}{}, c.webhooks.ForbidHost(as(ctx, by), host) })
	return err
}

// SetPush creates or updates an A2A push subscription for a task.
func (n *Node) SetPush(ctx context.Context, p api.Push) (api.Push, error) {
	return on(n, func(c *core) (api.Push, error) { return c.webhooks.SetPush(ctx, p) })
}

// Pushes lists a task's A2A push subscriptions.
func (n *Node) Pushes(ctx context.Context, task string) ([]api.Push, error) {
	return on(n, func(c *core) ([]api.Push, error) { return c.webhooks.Pushes(ctx, task) })
}

// RemovePush deletes an A2A push subscription.
func (n *Node) RemovePush(ctx context.Context, task, id, by string) error {
	_, err := on(n, func(c *core) (struct{}, error) { return struct{}{}, c.webhooks.RemovePush(as(ctx, by), task, id) })
	return err
}
