package directory

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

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
		declared := slices.ContainsFunc(a.Capabilities, func(c ledger.CapabilitySpec) bool { return c.Action+":"+c.Target == e.Capability })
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
		out.Version = ledger.AgentVersion(a.Manifest)
	} else if len(out.Evidence) == 0 {
		return api.AgentEvidence{}, problem.NoAgent(q.ID)
	}
	return out, nil
}
