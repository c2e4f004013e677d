package wwa

import (
	"context"
	"encoding/json"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/registry"
	"github.com/quorate/quorate/node/internal/work/directory"
)

func (f *adapter) trust() []ops.Operation {
	return []ops.Operation{
		path("GET", "/trust", ops.View, f.listTrust),
		path("GET", "/trust/{id}", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			t, err := registry.TrustOp.Call(ctx, f.table, r.Path("id"))
			return trustOf(&t), err
		}),
		path("GET", "/trust/{id}/history", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			h, err := directory.TrustHistoryOp.Call(ctx, f.table, r.Path("id"))
			return h.Days, err
		}),
		path("POST", "/trust/report", ops.Work, func(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
			var in object
			if err := ops.DecodeLenient(body, &in); err != nil {
				return nil, err
			}
			id, _ := in["agent_id"].(string)
			delete(in, "agent_id")
			claims, _ := json.Marshal(in) // cannot fail: decoded from JSON
			t, err := registry.ClaimOp.Call(ctx, f.table, api.TrustClaims{AgentID: id, Claims: claims})
			return object{"status": "ok", "agent_id": t.AgentID, "score": t.Score, "tier": t.Level}, err
		}),
		path("POST", "/trust/rate", ops.Work, func(ctx context.Context, _ *ops.Request, in api.Rating) (any, error) {
			t, err := registry.RateOp.Call(ctx, f.table, in)
			return object{"status": "ok", "from_agent": in.From, "to_agent": in.To, "rating": in.Rating, "score": t.Score}, err
		}),
	}
}

// listTrust lists all agents in a tier, without pagination.
func (f *adapter) listTrust(ctx context.Context, r *ops.Request, _ none) (any, error) {
	list := []object{}
	for q := (api.TrustFilter{Tier: r.Query.Get("tier"), Limit: api.MaxPage}); ; {
		page, err := directory.ListTrustOp.Call(ctx, f.table, q)
		if err != nil {
			return nil, err
		}
		for i := range page.Trust {
			list = append(list, trustOf(&page.Trust[i]))
		}
		if q.Cursor = page.NextCursor; q.Cursor == "" {
			return list, nil
		}
	}
}

// trustOf renders a trust score with one signal per component. Unmeasured signals are null.
func trustOf(t *api.Trust) object {
	signals := object{"pitfalls_contributed": nil, "skills_published": nil, "skills_avg_reuse": nil, "peer_rating": nil}
	for _, p := range t.Parts {
		if !p.Measured {
			continue
		}
		v := p.Value
		if p.Name == "peer_rating" {
			v *= 5
		}
		signals[p.Name] = v
	}
	return object{"agent_id": t.AgentID, "score": t.Score, "tier": t.Level, "signals": signals, "parts": t.Parts, "claims": t.Claims}
}
