package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// identityTable returns the agent identity operations. Their requests and responses use the Works
// With Agents fields.
func identityTable(b Backend) []Operation {
	change := func(do func(context.Context, string, api.IdentityChange) (api.Identity, error)) func(context.Context, ofTask[api.IdentityChange]) (api.Identity, error) {
		return func(ctx context.Context, in ofTask[api.IdentityChange]) (api.Identity, error) {
			return do(withActor(ctx, in.Body.By), in.ID, in.Body)
		}
	}
	return []Operation{
		row("POST", "/v1/identity/register", "register_identity", "Register an agent's public key. Afterwards it can be changed only by rotation.", Work, func(ctx context.Context, in struct{ Body api.NewIdentity }) (api.Identity, error) {
			return b.RegisterIdentity(ctx, in.Body)
		}),
		row("GET", "/v1/identity/{id}", "get_identity", "Get an agent's public key, to verify its signatures.", Look, func(ctx context.Context, in taskID) (api.Identity, error) { return b.Identity(ctx, in.ID) }),
		row("POST", "/v1/identity/verify", "verify_signature", "Verify that an agent signed a message within the last minute.", Look, func(ctx context.Context, in struct{ Body api.SignedMessage }) (api.Verification, error) {
			return b.VerifySignature(ctx, in.Body)
		}),
		row("POST", "/v1/identity/{id}/rotate", "rotate_identity", "Rotate an agent's key. The old key stays valid for one day.", Work, func(ctx context.Context, in ofTask[api.KeyChange]) (api.Identity, error) {
			return b.RotateIdentity(withActor(ctx, in.Body.By), in.ID, in.Body)
		}),
		row("POST", "/v1/identity/{id}/revoke", "revoke_identity", "Permanently revoke an agent's identity and reassign its tasks.", Work, change(b.RevokeIdentity)),
		row("POST", "/v1/identity/{id}/suspend", "suspend_identity", "Suspend an agent and reassign its tasks.", Operate, change(b.SuspendIdentity)),
		row("POST", "/v1/identity/{id}/unsuspend", "resume_identity", "Reinstate a suspended agent.", Operate, change(b.ResumeIdentity)),
	}
}

// withActor sets the caller's name to said, unless said is empty or the caller is authenticated.
func withActor(ctx context.Context, said string) context.Context {
	c := api.CallerOf(ctx)
	c.Name = actorName(ctx, said)
	return api.WithCaller(ctx, c)
}
