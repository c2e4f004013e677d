package webhook

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Webhooks"}

// Operations on webhooks and A2A push subscriptions.
var (
	_ = ops.Declare(Ops, "put_webhook", "PUT /v1/webhooks/{name}", "Create or update a webhook. New events are signed and delivered at least once, in order for each task.",
		ops.Operate, ops.InFleet("FleetID"), (*Service).PutWebhook, ops.Decoder(decodeWebhook))
	_ = ops.Declare(Ops, "list_webhooks", "GET /v1/webhooks", "List webhooks with their delivery status, and the host allowlist.",
		ops.Operate, ops.ByHandler, ops.NoInput((*Service).Webhooks))
	_ = ops.Declare(Ops, "remove_webhook", "DELETE /v1/webhooks/{name}", "Delete a webhook and drop its undelivered events.",
		ops.Operate, ops.ByHandler, ops.NoOutput((*Service).RemoveWebhook))
	_ = ops.Declare(Ops, "test_webhook", "POST /v1/webhooks/{name}/test", "Send one test event to a webhook and return the result.",
		ops.Operate, ops.ByHandler, (*Service).TestWebhook)
	_ = ops.Declare(Ops, "list_failed_events", "GET /v1/webhooks/{name}/failed", "List a webhook's dead letters and the events that are being retried.",
		ops.Operate, ops.ByHandler, (*Service).FailedEvents, ops.Client("FailedEvents"))
	_ = ops.Declare(Ops, "redeliver_events", "POST /v1/webhooks/{name}/redeliver", "Send a webhook's failed events again, with their original IDs. Also enables a disabled webhook.",
		ops.Operate, ops.ByHandler, (*Service).Redeliver, ops.Client("RedeliverEvents"))
	_ = ops.Declare(Ops, "discard_events", "POST /v1/webhooks/{name}/discard", "Delete dead letters of a webhook.",
		ops.Operate, ops.ByHandler, (*Service).Discard, ops.Client("DiscardEvents"))
	_ = ops.Declare(Ops, "allow_host", "PUT /v1/webhook_hosts/{host}", "Add a host to the webhook allowlist, even if its address is private. *.NAME allows subdomains with public addresses.",
		ops.Operate, ops.ClusterWide, (*Service).AllowHost)
	_ = ops.Declare(Ops, "forbid_host", "DELETE /v1/webhook_hosts/{host}", "Remove a host from the webhook allowlist.",
		ops.Operate, ops.ClusterWide, ops.NoOutput((*Service).ForbidHost))
	SetPushOp = ops.Declare(Ops, "set_push", "", "Create or update a push subscription. Without a task, only validate it.",
		ops.Submit, ops.Of("TaskID", ops.OptionalTaskVisible), (*Service).SetPush)
	ListPushesOp = ops.Declare(Ops, "list_pushes", "", "List a task's push subscriptions.",
		ops.View, ops.OfTask(""), (*Service).Pushes)
	RemovePushOp = ops.Declare(Ops, "remove_push", "", "Delete a push subscription.",
		ops.Submit, ops.OfTask("TaskID"), ops.NoOutput(func(n *Service, ctx context.Context, p api.Push) error { return n.RemovePush(ctx, p.TaskID, p.ID) }))
)

// decodeWebhook ignores the read-only fields of a listed webhook, so that one can be put back.
func decodeWebhook(b []byte, into *api.NewWebhook) error {
	var body struct {
		api.NewWebhook
		Sealed         bool       `json:"secret_sealed"`
		CreatedBy      string     `json:"created_by"`
		CreatedAt      time.Time  `json:"created_at"`
		Failing        *time.Time `json:"failing_since"`
		Tries          uint64     `json:"tries"`
		Error          string     `json:"error"`
		Lost           uint64     `json:"lost_events"`
		Retrying       int        `json:"retrying_events"`
		Dead           int        `json:"dead_events"`
		Disabled       bool       `json:"disabled"`
		OldSecretUntil time.Time  `json:"old_secret_until"`
		Warning        string     `json:"warning"`
	}
	err := ops.DecodeStrict(b, &body)
	*into = body.NewWebhook
	return err
}
