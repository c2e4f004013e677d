package directory

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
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

var _ = ops.Declare(Ops, "agent_evidence", "GET /v1/agents/{id}/evidence", "Get an agent's good and bad results by capability and version.",
	ops.View, ops.Of("", ops.AgentVisible), (*Directory).Evidence, ops.Client("AgentEvidence"))

// Evidence returns an agent's results by capability and version, as the control leader knows them.
func (n *Directory) Evidence(ctx context.Context, id string) (api.AgentEvidence, error) {
	if err := n.RequireFormat(ctx, ledger.Format3, "an agent's evidence"); err != nil {
		return api.AgentEvidence{}, err
	}
	out, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodEvidence, agentsRequest{ID: id}, n.evidenceHere)
	caller := api.CallerOf(ctx)
	if err != nil || !caller.Confined() {
		return out, err
	}
	// The targets of another fleet's tasks are that fleet's data.
	a, ok := n.Local(id)
	if !ok {
		return api.AgentEvidence{}, problem.NoAgent(id)
	}
	own := caller.Fleet != "" && n.fleets.PoolOf(id) == caller.Fleet
	out.Evidence = slices.DeleteFunc(out.Evidence, func(e api.Evidence) bool {
		declared := slices.ContainsFunc(a.Capabilities, func(c control.CapabilitySpec) bool { return c.Action+":"+c.Target == e.Capability })
		return !declared && !(own && e.Version == out.Version)
	})
	return out, nil
}

func (n *Directory) evidenceHere(ctx context.Context, q agentsRequest) (api.AgentEvidence, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return api.AgentEvidence{}, err
	}
	out := api.AgentEvidence{AgentID: q.ID, Evidence: n.scores.Evidence(q.ID, "")}
	if a, ok := n.Local(q.ID); ok {
		out.Version = control.AgentVersion(a.Manifest)
	} else if len(out.Evidence) == 0 {
		return api.AgentEvidence{}, problem.NoAgent(q.ID)
	}
	return out, nil
}
