package proxy

import (
	"context"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/spec"
)

const toolSweepEvery = time.Minute

// sweepToolRequests withdraws the requests for approval that no call can use any more.
func (n *Proxy) sweepToolRequests() {
	n.Every(toolSweepEvery, func() {
		if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID {
			return
		}
		ctx, cancel := context.WithTimeout(n.Ctx, toolSweepEvery)
		defer cancel()
		for _, credential := range n.secrets.MCPNames() {
			n.cancelUnusedRequests(ctx, credential)
		}
	})
}

// cancelUnusedRequests ignores errors, because the next sweep tries again.
func (n *Proxy) cancelUnusedRequests(ctx context.Context, credential string) {
	filter := api.TaskFilter{Action: credential, States: []string{ledger.StateAwaitingApproval.String(), ledger.StateReady.String()}, Limit: api.MaxPage}
	for {
		page, err := n.tasks.Tasks(ctx, filter)
		for i := range page.Tasks {
			_, _ = n.tasks.CancelUnusedToolRequest(ctx, &page.Tasks[i])
		}
		filter.Cursor = page.NextCursor
		if err != nil || filter.Cursor == "" {
			return
		}
	}
}
