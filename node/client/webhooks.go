package client

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
)

// AddRemoteAgent registers a remote A2A agent, which then receives tasks.
func (c *Client) AddRemoteAgent(ctx context.Context, in api.NewRemoteAgent) (out api.RemoteAgent, err error) {
	err = c.call(ctx, remoteTimeout, "POST", "/v1/agents/remote", in, &out)
	return out, err
}

// remoteTimeout is the timeout of calls in which the node contacts an external server.
const remoteTimeout = 30 * time.Second

// PutWebhook creates or updates a webhook.
func (c *Client) PutWebhook(ctx context.Context, in api.NewWebhook) (out api.Webhook, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/webhooks/"+segment(in.Name), in, &out)
	return out, err
}

// Webhooks lists the webhooks and the host allowlist.
func (c *Client) Webhooks(ctx context.Context) (api.WebhookList, error) {
	return get[api.WebhookList](ctx, c, requestTimeout, "/v1/webhooks", nil)
}

// RemoveWebhook deletes a webhook.
func (c *Client) RemoveWebhook(ctx context.Context, name string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/webhooks/"+segment(name), nil, nil)
}

// TestWebhook sends a test event to a webhook.
func (c *Client) TestWebhook(ctx context.Context, name string) (out api.WebhookTest, err error) {
	err = c.call(ctx, requestTimeout, "POST", "/v1/webhooks/"+segment(name)+"/test", nil, &out)
	return out, err
}

// AllowHost adds a host to the webhook allowlist.
func (c *Client) AllowHost(ctx context.Context, host string) (out api.AllowedHost, err error) {
	err = c.call(ctx, requestTimeout, "PUT", "/v1/webhook_hosts/"+segment(host), nil, &out)
	return out, err
}

// ForbidHost removes a host from the webhook allowlist.
func (c *Client) ForbidHost(ctx context.Context, host string) error {
	return c.call(ctx, requestTimeout, "DELETE", "/v1/webhook_hosts/"+segment(host), nil, nil)
}
