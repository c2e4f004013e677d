package tasks

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

var (
	_ = ops.Manage(Ops, ops.Kind[api.Retention]{
		Name: "retention", Order: ops.OrderMiddle, Key: []string{"fleet_id"}, ReadOnly: []string{"set_at", "dead_letters_kept_ms", "effective_extension_ms"},
		List: ops.Stored(func(n *Tasks, ctx context.Context) ([]api.Retention, error) {
			page, err := n.retentionsHere(ctx, struct{}{})
			return page.Retentions, err
		}),
		Put: "set_retention", Remove: "remove_retention", Defaults: [][2]string{{"tasks_ms"}, {"keys_ms", "tasks_ms"}},
	})
	_ = ops.Manage(Ops, ops.Kind[api.RecordRetention]{
		Name: "record_retention", Order: ops.OrderMiddle, Key: []string{"fleet_id"}, ReadOnly: []string{"set_at"},
		List: ops.Stored(func(n *Tasks, ctx context.Context) ([]api.RecordRetention, error) {
			page, err := n.retentionsHere(ctx, struct{}{})
			return page.Records, err
		}),
		Put: "set_record_retention", Remove: "remove_record_retention", Defaults: [][2]string{{"records_ms"}},
	})
)
