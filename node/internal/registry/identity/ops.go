package identity

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Identities"}

// Operations on agent identities. The service checks who may rotate or revoke a key.
var (
	RegisterOp = ops.Declare(Ops, "register_identity", "POST /v1/identity/register", "Register an agent's public key. Afterwards it can be changed only by rotation.",
		ops.Work, ops.ByHandler.As("AgentID"), (*Identities).Register)
	GetOp = ops.Declare(Ops, "get_identity", "GET /v1/identity/{id}", "Get an agent's public key, to verify its signatures.",
		ops.View, ops.ByHandler, (*Identities).Identity)
	VerifyOp = ops.Declare(Ops, "verify_signature", "POST /v1/identity/verify", "Verify that an agent signed a message within the last minute.",
		ops.View, ops.ByHandler, (*Identities).Verify)
	RotateOp = ops.Declare(Ops, "rotate_identity", "POST /v1/identity/{id}/rotate", "Rotate an agent's key. The old key stays valid for one day.",
		ops.Work, Manages("ID", problem.NoIdentity), func(n *Identities, ctx context.Context, in ops.ByID[api.KeyChange]) (api.Identity, error) {
			return n.Rotate(ops.WithActor(ctx, in.Body.By), in.ID, in.Body)
		})
	RevokeOp = ops.Declare(Ops, "revoke_identity", "POST /v1/identity/{id}/revoke", "Permanently revoke an agent's identity and reassign its tasks.",
		ops.Work, Manages("ID", problem.NoIdentity), changeHandler((*Identities).Revoke))
	SuspendOp = ops.Declare(Ops, "suspend_identity", "POST /v1/identity/{id}/suspend", "Suspend an agent and reassign its tasks.",
		ops.Operate, Manages("ID", problem.NoIdentity), changeHandler((*Identities).Suspend))
	ResumeOp = ops.Declare(Ops, "resume_identity", "POST /v1/identity/{id}/unsuspend", "Reinstate a suspended agent.",
		ops.Operate, Manages("ID", problem.NoIdentity), changeHandler((*Identities).Resume))
)

func changeHandler(f func(*Identities, context.Context, string, api.IdentityChange) (api.Identity, error)) func(*Identities, context.Context, ops.ByID[api.IdentityChange]) (api.Identity, error) {
	return func(n *Identities, ctx context.Context, in ops.ByID[api.IdentityChange]) (api.Identity, error) {
		return f(n, ops.WithActor(ctx, in.Body.By), in.ID, in.Body)
	}
}
