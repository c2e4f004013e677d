package reserve

import (
	"context"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

var _ = ops.Manage(Ops, ops.Kind[api.ReservationRule]{
	Name: "reservation_rule", Order: ops.OrderMiddle, Key: []string{"fleet_id"}, ReadOnly: []string{"set_at"},
	List: ops.Stored((*Reserve).storedRules), Put: "set_reservation_rule", Remove: "remove_reservation_rule",
})

func (n *Reserve) storedRules(context.Context) (all []api.ReservationRule, err error) {
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Strictnesses() {
			all = append(all, api.ReservationRule{FleetID: x.Fleet, Strict: x.Strict, Across: x.Across})
		}
	})
	return all, nil
}
