package certification

import (
	"context"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// requirementsObject is a fleet's permanent certification requirements in a configuration file.
type requirementsObject struct {
	FleetID   string           `json:"fleet_id,omitempty"`
	Demands   []api.TierDemand `json:"demands,omitempty"`
	OnlyAgent string           `json:"only_agent,omitempty"`
}

var _ = ops.Manage(Ops, ops.Kind[requirementsObject]{
	Name: "certification", Order: ops.OrderMiddle, Key: []string{"fleet_id"},
	List: ops.Stored((*Certificates).storedRequirements), Put: "set_fleet_certification", Remove: "remove_fleet_certification",
})

// storedRequirements omits the requirements that expire, such as those of a running agent test.
func (n *Certificates) storedRequirements(context.Context) (all []requirementsObject, err error) {
	n.Control.View(func(c *control.Control) {
		for _, x := range c.Demands() {
			if x.EndMillis == 0 {
				all = append(all, requirementsObject{FleetID: x.Fleet, Demands: shownDemands(&x), OnlyAgent: x.Only})
			}
		}
	})
	return all, nil
}
