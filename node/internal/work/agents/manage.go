package agents

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

var _ = ops.Manage(Ops, ops.Kind[api.Autonomy]{
	Name: "autonomy", Order: ops.OrderMiddle, Key: []string{"fleet_id"}, ReadOnly: []string{"set_at"},
	List: ops.Stored((*Agents).storedAutonomies), Put: "set_autonomy", Remove: "remove_autonomy",
})

func (n *Agents) storedAutonomies(ctx context.Context) (all []api.Autonomy, err error) {
	var stored []ledger.Autonomy
	n.Control.View(func(c *ledger.Control) { stored = c.Autonomies() })
	for _, x := range stored {
		a, err := n.Autonomy(ctx, x.Fleet)
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return all, nil
}
