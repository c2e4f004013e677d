package wwa

import (
	"cmp"
	"context"
	"strconv"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/collab/pitfall"
	"github.com/quorate/quorate/node/internal/ops"
)

// newPitfall accepts the field names of both the WWA clients and the WWA API document.
type newPitfall struct {
	api.NewPitfall
	Symptom      string `json:"symptom"`
	DiscoveredBy string `json:"discovered_by"`
}

func (f *adapter) pitfalls() []ops.Operation {
	return []ops.Operation{
		path("POST", "/pitfalls", ops.Work, func(ctx context.Context, _ *ops.Request, in newPitfall) (any, error) {
			in.Error, in.AgentID = cmp.Or(in.Error, in.Symptom), cmp.Or(in.AgentID, in.DiscoveredBy)
			p, err := pitfall.ReportOp.Call(ctx, f.table, in.NewPitfall)
			return object{"status": "ok", "agent_id": in.AgentID, "tool": p.Tool, "id": p.PitfallID}, err
		}),
		path("GET", "/pitfalls", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			limit, err := strconv.Atoi(r.Query.Get("limit"))
			if err != nil || limit <= 0 {
				limit = api.DefaultPage
			}
			found, err := pitfall.FindOp.Call(ctx, f.table, api.PitfallFilter{Tool: r.Query.Get("tool"), Keyword: r.Query.Get("keyword"), Limit: min(limit, api.MaxPage)})
			list := make([]object, len(found.Pitfalls))
			for i := range list {
				p := &found.Pitfalls[i]
				list[i] = object{"id": p.PitfallID, "agent_id": p.WrittenBy, "tool": p.Tool, "error": p.Error, "fix": p.Fix, "logged_at": p.LoggedAt, "hit_count": p.Reports}
			}
			return object{"pitfalls": list, "count": len(list)}, err
		}),
	}
}
