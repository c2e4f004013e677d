package pitfall

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Pitfalls"}

// Operations on pitfalls.
var (
	ReportOp = ops.Declare(Ops, "report_pitfall", "POST /v1/pitfalls", "Report a problem with a tool and its fix. Similar reports are merged and counted. Each lease includes up to three relevant pitfalls.",
		ops.Work, ops.IntoFleet("FleetID").As("AgentID"), (*Pitfalls).Report)
	FindOp = ops.Declare(Ops, "find_pitfalls", "GET /v1/pitfalls", "Search pitfalls. Results are ranked by keyword matches, or newest first if there is no keyword.",
		ops.View, ops.InFleet("FleetID"), (*Pitfalls).Find, ops.StaleReads)
	_ = ops.Declare(Ops, "remove_pitfall", "DELETE /v1/pitfalls/{id}", "Delete a pitfall.",
		ops.Operate, ops.ByHandler, ops.NoOutput(func(n *Pitfalls, ctx context.Context, in ops.Removal) error {
			return n.Remove(ctx, in.ID, api.CallerOf(ctx).Fleet, ops.Actor(ctx, ""), in.Reason)
		}))
)
