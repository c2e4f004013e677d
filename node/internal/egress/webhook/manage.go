package webhook

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

var (
	_ = ops.Manage(Ops, ops.Kind[api.AllowedHost]{
		Name: "webhook_host", Order: ops.OrderFirst, Key: []string{"host"},
		List: ops.Listed("list_webhooks", func(l api.WebhookList) []api.AllowedHost { return l.Hosts }),
		Put:  "allow_host", Remove: "forbid_host",
	})
	_ = ops.Manage(Ops, ops.Kind[api.Webhook]{
		Name: "webhook", Order: ops.OrderLast, Key: []string{"name"},
		ReadOnly: []string{"secret_sealed", "created_by", "created_at", "failing_since", "tries", "error", "lost_events"},
		List:     ops.Listed("list_webhooks", func(l api.WebhookList) []api.Webhook { return l.Webhooks }),
		Put:      "put_webhook", Fixed: map[string]any{"replace": true}, Remove: "remove_webhook",
		Secret: "secret", StoredSecret: storedSecret,
	})
)

func storedSecret(ctx context.Context, t *ops.Table, w api.Webhook) (string, error) {
	n, err := ops.Service[*Service](t)
	if err != nil {
		return "", err
	}
	x, err := n.visibleWebhook(ctx, w.Name)
	if err != nil {
		return "", err
	}
	if api.CallerOf(ctx).Fleet != "" && !fleetManaged(x) { // a comparison would confirm a guess
		return "", problem.ManagedByCluster("webhook", w.Name)
	}
	return n.Secret(x)
}
