package webhook

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

var (
	_ = ops.Manage(Ops, ops.Kind[api.AllowedHost]{
		Name: "webhook_host", Order: ops.OrderFirst, Key: []string{"host"},
		List: ops.Listed("list_webhooks", func(l api.WebhookList) []api.AllowedHost { return l.Hosts }),
		Put:  "allow_host", Remove: "forbid_host",
	})
	_ = ops.Manage(Ops, ops.Kind[api.Webhook]{
		Name: "webhook", Order: ops.OrderLast, Key: []string{"name"},
		ReadOnly: []string{"secret_sealed", "created_by", "created_at", "failing_since", "tries", "error", "lost_events",
			"retrying_events", "dead_events", "disabled", "old_secret_until", "warning"},
		List: ops.Listed("list_webhooks", func(l api.WebhookList) []api.Webhook { return l.Webhooks }),
		Put:  "put_webhook", Fixed: map[string]any{"replace": true}, Remove: "remove_webhook",
		Secret: "secret", StoredSecret: storedSecret, Explicit: []string{"fleet_id"},
	})
)

func storedSecret(ctx context.Context, t *ops.Table, w api.Webhook) (string, error) {
	n, err := ops.Service[*Service](t)
	if err != nil {
		return "", err
	}
	x, err := n.managedWebhook(ctx, w.Name) // for any other webhook, a comparison would confirm a guess
	if err != nil {
		return "", err
	}
	secrets, err := n.signingSecrets(x, configOf(x))
	if err != nil {
		return "", err
	}
	return secrets[0], nil
}
