package limit

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

var _ = ops.Manage(Ops, ops.Kind[api.Limit]{
	Name: "limit", Order: ops.OrderMiddle, Key: []string{"fleet_id", "name"}, ReadOnly: []string{"usage", "missing", "written_as", "updated_by", "updated_at"},
	List: ops.Stored(func(s *Service, ctx context.Context) ([]api.Limit, error) { return s.records(ctx, "") }),
	Put:  "put_limit", Remove: "remove_limit",
	Prepare: func(l *api.Limit) error {
		l.FleetID = cmp.Or(l.FleetID, api.DefaultFleet)
		return nil
	},
})
