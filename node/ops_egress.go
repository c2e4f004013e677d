package node

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// PutCredential creates or replaces a secret that agents can use but not read.
func (n *Node) PutCredential(ctx context.Context, in api.NewCredential) (api.Credential, error) {
	return on(n, func(c *core) (api.Credential, error) { return c.secrets.Put(ctx, in) })
}

// Credentials lists the credentials, without their secrets.
func (n *Node) Credentials(ctx context.Context) (api.CredentialList, error) {
	return on(n, func(c *core) (api.CredentialList, error) { return c.secrets.List(ctx) })
}

// Credential returns one credential without its secret.
func (n *Node) Credential(ctx context.Context, name string) (api.Credential, error) {
	return on(n, func(c *core) (api.Credential, error) { return c.secrets.Get(ctx, name) })
}

// RemoveCredential deletes a credential.
func (n *Node) RemoveCredential(ctx context.Context, name, by string) error {
	return do(n, func(c *core) error { return c.secrets.Remove(as(ctx, by), name) })
}

// PutBudget creates or replaces a usage limit for calls through the credential proxy.
func (n *Node) PutBudget(ctx context.Context, in api.Budget) (api.Budget, error) {
	return on(n, func(c *core) (api.Budget, error) { return c.secrets.PutBudget(ctx, in) })
}

// Budgets lists the budgets with their current usage.
func (n *Node) Budgets(ctx context.Context) (api.BudgetList, error) {
	return on(n, func(c *core) (api.BudgetList, error) { return c.secrets.BudgetList(ctx) })
}

// RemoveBudget deletes a budget.
func (n *Node) RemoveBudget(ctx context.Context, name, by string) error {
	return do(n, func(c *core) error { return c.secrets.RemoveBudget(as(ctx, by), name) })
}

// Costs returns the usage and cost of calls through the credential proxy.
func (n *Node) Costs(ctx context.Context, f api.CostFilter) (api.CostList, error) {
	return on(n, func(c *core) (api.CostList, error) { return c.secrets.Costs(ctx, f) })
}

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
	return do(n, func(c *core) error { return c.webhooks.RemoveWebhook(as(ctx, by), name) })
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
	return do(n, func(c *core) error { return c.webhooks.ForbidHost(as(ctx, by), host) })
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
	return do(n, func(c *core) error { return c.webhooks.RemovePush(as(ctx, by), task, id) })
}
