package registry

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/registry/identity"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Registry"}

// Operations on registry entries and trust.
var (
	RegisterOp = ops.Declare(Ops, "register_entry", "POST /v1/registry/register", "Register an agent's public key and capabilities.",
		ops.Work, ops.ByHandler.As("AgentID"), (*Registry).Enter)
	ListOp = ops.Declare(Ops, "list_entries", "GET /v1/registry", "List agents with their identities and their declared, available and authorised capabilities.",
		ops.View, ops.ByHandler, (*Registry).Entries)
	GetOp = ops.Declare(Ops, "get_entry", "GET /v1/registry/{id}", "Get an agent's registry entry.",
		ops.View, ops.ByHandler, (*Registry).Entry)
	DeclareOp = ops.Declare(Ops, "declare_capabilities", "PATCH /v1/registry/{id}/capabilities", "Replace an agent's declared capabilities.",
		ops.Work, identity.Manages("ID", problem.NoAgent).As("ID"), func(n *Registry, ctx context.Context, in ops.ByID[api.CapabilityChange]) (api.Entry, error) {
			return n.Declare(ops.WithActor(ctx, in.Body.By), in.ID, in.Body)
		})
	_ = ops.Declare(Ops, "permit_capabilities", "PUT /v1/registry/{id}/permit", "Limit an agent to the given capabilities, regardless of those it declares.",
		ops.Operate, identity.Manages("ID", problem.NoAgent), func(n *Registry, ctx context.Context, in ops.ByID[api.CapabilityChange]) (api.Entry, error) {
			return n.Permit(ops.WithActor(ctx, in.Body.By), in.ID, in.Body, false)
		})
	_ = ops.Declare(Ops, "remove_permit", "DELETE /v1/registry/{id}/permit", "Remove the limit on an agent's capabilities.",
		ops.Operate, identity.Manages("", problem.NoAgent), func(n *Registry, ctx context.Context, id string) (api.Entry, error) {
			return n.Permit(ctx, id, api.CapabilityChange{}, true)
		})
	TrustOp = ops.Declare(Ops, "trust", "GET /v1/trust/{id}", "Get an agent's trust measurements, score and tiers.",
		ops.View, ops.Of("", ops.AgentVisible), (*Registry).Trust)
	RateOp = ops.Declare(Ops, "rate_agent", "POST /v1/trust/rate", "Submit one agent's rating of another agent that it has worked with.",
		ops.Work, ops.ByHandler.As("From").And(ops.Checked(ratesVisible)), (*Registry).Rate, ops.DecoderWithYAML(ops.Strict[api.Rating]))
	ClaimOp = ops.Declare(Ops, "claim_trust", "POST /v1/trust/report", "Store an agent's claims about itself. They are displayed but do not affect its score.",
		ops.Work, ops.ByHandler.As("AgentID"), (*Registry).Claim, ops.DecoderWithYAML(ops.Strict[api.TrustClaims]))
)

func ratesVisible(ctx context.Context, t *ops.Table, in *api.Rating) error {
	if in.To == "" { // the handler rejects it
		return nil
	}
	return ops.AgentVisible(ctx, t, in.To)
}
