package members

import (
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/spec"
)

// zoneInterval is shorter than HealthyFor, so a joining node records its zone before it gets replicas.
const zoneInterval = time.Second

// zoneLoop keeps this node's zone in the control shard equal to the configured one.
func (n *Members) zoneLoop() {
	n.Every(zoneInterval, func() {
		differs := false
		n.Control.View(func(c *control.Control) {
			m, ok := c.Member(n.ID.RaftID)
			differs = ok && m.Zone != n.Cfg.Zone && c.Format() >= ledger.Format4
		})
		if differs { // after a failure, the next pass tries again
			n.Do(n.Ctx, spec.ControlShard, []ledger.Command{&control.NodeZone{RaftID: n.ID.RaftID, Zone: n.Cfg.Zone}})
		}
	})
}
