package fleet

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

var (
	_ = ops.Manage(Ops, ops.Kind[api.Fleet]{
		Name: "fleet", Order: ops.OrderFleet, Key: []string{"fleet_id"}, ReadOnly: []string{"revision", "updated_by", "updated_at", "usage", "disabled", "disabled_by"},
		List: ops.Listed("list_fleets", func(l api.FleetList) []api.Fleet { return l.Fleets }),
		Put:  "put_fleet", Remove: "remove_fleet", Keep: keepClosed, Explicit: []string{"closed"},
	})
	_ = ops.Manage(Ops, ops.Kind[api.FleetSettings]{
		Name: "fleet_settings", Order: ops.OrderFleet, // sorts after fleet, so that the fleets are declared before that is required
		List: ops.Stored(func(s *Service, ctx context.Context) ([]api.FleetSettings, error) {
			settings, err := s.Settings(ctx)
			return []api.FleetSettings{settings}, err
		}),
		Put: "put_fleet_settings",
	})
)

func keepClosed(f api.Fleet) string {
	if !f.Closed && !f.Disabled {
		return ""
	}
	return "deleting the record would open the fleet to shared agents; use quorate fleet remove"
}
