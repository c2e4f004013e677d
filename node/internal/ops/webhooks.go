package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

type webhookName struct {
	Name string `path:"name"`
}

type putWebhook struct {
	webhookName
	Body api.NewWebhook
}

type hostName struct {
	Host string `path:"host"`
}

// webhookTable returns the webhook operations.
func webhookTable(b Backend) []Operation {
	return []Operation{
		row("PUT", "/v1/webhooks/{name}", "put_webhook", "Create or update a webhook. New events are signed and delivered at least once, in order for each task.", Operate,
			func(ctx context.Context, in putWebhook) (api.Webhook, error) {
				w := in.Body
				w.Name, w.By = in.Name, actorName(ctx, w.By)
				return b.PutWebhook(ctx, w)
			}).fleetScoped(),
		row("GET", "/v1/webhooks", "list_webhooks", "List webhooks with their delivery status, and the host allowlist.", Operate, func(ctx context.Context, _ none) (api.WebhookList, error) { return b.Webhooks(ctx) }).fleetScoped(),
		row("DELETE", "/v1/webhooks/{name}", "remove_webhook", "Delete a webhook and drop its undelivered events.", Operate, func(ctx context.Context, in webhookName) (none, error) {
			return none{}, b.RemoveWebhook(ctx, in.Name, actorName(ctx, ""))
		}).fleetScoped(),
		row("POST", "/v1/webhooks/{name}/test", "test_webhook", "Send one test event to a webhook and return the result.", Operate, func(ctx context.Context, in webhookName) (api.WebhookTest, error) {
			return b.TestWebhook(ctx, in.Name)
		}).fleetScoped(),
		row("PUT", "/v1/webhook_hosts/{host}", "allow_host", "Add a host to the webhook allowlist, even if its address is private. *.NAME allows subdomains with public addresses.", Operate,
			func(ctx context.Context, in hostName) (api.AllowedHost, error) {
				return b.AllowHost(ctx, in.Host, actorName(ctx, ""))
			}),
		row("DELETE", "/v1/webhook_hosts/{host}", "forbid_host", "Remove a host from the webhook allowlist.", Operate, func(ctx context.Context, in hostName) (none, error) {
			return none{}, b.ForbidHost(ctx, in.Host, actorName(ctx, ""))
		}),
	}
}

func (g *guard) PutWebhook(ctx context.Context, in api.NewWebhook) (api.Webhook, error) {
	if err := scopeFleet(ctx, &in.FleetID); err != nil {
		return api.Webhook{}, err
	}
	return g.Backend.PutWebhook(ctx, in)
}

func (g *guard) SetPush(ctx context.Context, p api.Push) (api.Push, error) {
	if p.TaskID == "" {
		return g.Backend.SetPush(ctx, p)
	}
	return ifTaskVisible(ctx, g, p.TaskID, func() (api.Push, error) { return g.Backend.SetPush(ctx, p) })
}

func (g *guard) Pushes(ctx context.Context, task string) ([]api.Push, error) {
	return ifTaskVisible(ctx, g, task, func() ([]api.Push, error) { return g.Backend.Pushes(ctx, task) })
}

func (g *guard) RemovePush(ctx context.Context, task, id, by string) error {
	if err := g.checkTaskVisible(ctx, task); err != nil {
		return err
	}
	return g.Backend.RemovePush(ctx, task, id, by)
}
