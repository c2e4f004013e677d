package handoff

import (
	"context"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// staleOfferAge is the age at which the health check warns about an open offer.
const staleOfferAge = time.Hour

// Check adds the status of handoffs to the doctor report.
func (n *Handoffs) Check(ctx context.Context, add route.AddCheck) {
	if n.FormatOf(spec.ControlShard) < ledger.Format2 {
		add(route.LayerSession, "handoff", route.CheckWarn, "upgrade every node to this release, and remove nodes that are permanently gone", "handoffs are unavailable until every node runs this release")
		return
	}
	ctx, cancel := n.WithPeerTimeout(ctx, time.Second)
	defer cancel()
	list, err := n.gather(ctx, listRequest{Filter: api.HandoffFilter{Limit: api.MaxPage}})
	if err != nil {
		add(route.LayerSession, "handoff", route.CheckWarn, "wait until every shard has a leader", "cannot list the handoff offers of every shard")
		return
	}
	open, old := 0, 0
	for i := range list {
		if list[i].Open() {
			open++
			if n.Cfg.Clock.Now().Sub(list[i].OfferedAt) > staleOfferAge {
				old++
			}
		}
	}
	if old > 0 {
		add(route.LayerSession, "handoff", route.CheckWarn, "run `quorate handoff inbox` to see the receivers; senders can withdraw their offers", "%d handoff offers are awaiting a response, %d of them for more than an hour", open, old)
		return
	}
	add(route.LayerSession, "handoff", route.CheckOK, "", "%d handoff offers are awaiting a response", open)
}
