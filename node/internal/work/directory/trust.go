package directory

import (
	"context"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Trusts lists agents' trust in ID order.
func (n *Directory) Trusts(ctx context.Context, f api.TrustFilter) (api.TrustPage, error) {
	page := api.TrustPage{Trust: []api.Trust{}}
	if f.Tier != "" && !slices.Contains(trust.Tiers, f.Tier) {
		return page, problem.UnknownTier(f.Tier, trust.Tiers)
	}
	limit, err := problem.PageLimit(f.Limit)
	if err != nil {
		return page, err
	}
	cur, err := problem.OpenCursor(n.CursorKey, "trust", f.Cursor)
	if err != nil {
		return page, err
	}
	a, err := n.agentPage(ctx, agentPageRequest{Tier: f.Tier, From: int(cur.Seq), Limit: limit})
	if err != nil {
		return page, err
	}
	page.Trust = n.scores.Judge(a.Agents)
	if to := int(cur.Seq) + len(a.Agents); to < a.Count {
		page.NextCursor = problem.Cursor{Kind: "trust", Seq: uint64(to)}.Seal(n.CursorKey)
	}
	return page, nil
}

// Trusted returns how likely an agent is to report an outcome rather than lose its lease, from 0 to 1.
func (n *Directory) Trusted(agent string) float64 { return n.scores.Of(agent).ReportRate() }

// History returns an agent's daily trust scores.
func (n *Directory) History(ctx context.Context, id string) (api.TrustHistory, error) {
	return route.Read(ctx, n.Router, spec.ControlShard, route.MethodTrustDays, agentsRequest{ID: id}, n.historyHere)
}

func (n *Directory) historyHere(ctx context.Context, q agentsRequest) (api.TrustHistory, error) {
	list, err := n.agentsHere(ctx, q)
	if err == nil && len(list) == 0 {
		err = problem.NoAgent(q.ID)
	}
	if err != nil {
		return api.TrustHistory{}, err
	}
	return n.scores.History(q.ID, list[0].Score), nil
}
