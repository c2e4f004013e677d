package agents

import (
	"context"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// The reported trust is the value that the scheduler ranks by: the share of leases that an agent
// finished itself. It comes from the control leader's counts only (counts.go).

// TrustOf returns an agent's measurements and the resulting tier.
func TrustOf(a *api.Agent) api.Trust {
	return api.Trust{AgentID: a.AgentID, FleetID: a.FleetID, Tier: tierOf(tally{a.Completed, a.Failed, a.Lost}), Trust: a.Trust, Success: a.Success,
		Completed: a.Completed, Failed: a.Failed, Lost: a.Lost, MeasuredBy: a.MeasuredBy, MeasuredFrom: a.MeasuredFrom}
}

func tierOf(t tally) string {
	switch trust := t.trust(); {
	case t.Completed+t.Failed+t.Lost < api.ProvenLeases:
		return api.TrustUnproven
	case trust < api.FairTrust:
		return api.TrustLow
	case trust < api.HighTrust:
		return api.TrustFair
	}
	return api.TrustHigh
}

// Trusts lists agents' trust in ID order.
func (n *Agents) Trusts(ctx context.Context, f api.TrustFilter) (api.TrustPage, error) {
	page := api.TrustPage{Trust: []api.Trust{}}
	if tiers := append([]string{"", api.TrustUnproven, api.TrustLow, api.TrustFair, api.TrustHigh}, levels...); !slices.Contains(tiers, f.Tier) {
		return page, problem.UnknownTier(f.Tier, tiers[1:])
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
	page.Trust = n.Judge(a.Agents)
	if to := int(cur.Seq) + len(a.Agents); to < a.Count {
		page.NextCursor = problem.Cursor{Kind: "trust", Seq: uint64(to)}.Seal(n.CursorKey)
	}
	return page, nil
}

// Trusted returns an agent's trust from local counts, from 0 to 1.
func (n *Agents) Trusted(agent string) float64 {
	t, _ := n.Roster.Of(agent)
	return t.trust()
}
