package eligibility

import (
	"context"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Agents"}

// Operations on skills and autonomy.
var (
	SkillsOp = ops.Declare(Ops, "list_skills", "", "List the capabilities that serve a fleet.",
		ops.View, ops.IntoFleet("FleetID"), (*Service).Skills)
	_ = ops.Declare(Ops, "get_autonomy", "GET /v1/fleets/{fleet}/autonomy", "Get the minimum trust tier that agents need to receive a fleet's tasks without human approval.",
		ops.View, ops.InFleet(""), (*Service).Autonomy, ops.StaleReads)
	_ = ops.Declare(Ops, "set_autonomy", "PUT /v1/fleets/{fleet}/autonomy", "Set the minimum trust tier that agents need to receive a fleet's tasks without human approval. Fleet * sets the default.",
		ops.Operate, ops.InFleet("FleetID"), func(n *Service, ctx context.Context, in api.Autonomy) (api.Autonomy, error) {
			return n.changeAutonomy(ctx, in, false)
		})
	_ = ops.Declare(Ops, "remove_autonomy", "DELETE /v1/fleets/{fleet}/autonomy", "Reset a fleet's minimum trust tier to the default.",
		ops.Operate, ops.InFleet(""), func(n *Service, ctx context.Context, fleet string) (ops.None, error) {
			_, err := n.changeAutonomy(ctx, api.Autonomy{FleetID: fleet, By: ops.Actor(ctx, "")}, true)
			return ops.None{}, err
		})
)

var _ = ops.Manage(Ops, ops.Kind[api.Autonomy]{
	Name: "autonomy", Order: ops.OrderMiddle, Key: []string{"fleet_id"}, ReadOnly: []string{"set_at"},
	List: ops.Stored((*Service).storedAutonomies), Put: "set_autonomy", Remove: "remove_autonomy",
})

func (n *Service) storedAutonomies(ctx context.Context) (all []api.Autonomy, err error) {
	var stored []control.Autonomy
	n.Control.View(func(c *control.Control) { stored = c.Autonomies() })
	for _, x := range stored {
		a, err := n.Autonomy(ctx, x.Fleet)
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return all, nil
}
