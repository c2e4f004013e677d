package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// tokenTable returns the operations for tokens, the cluster key and node invitations.
func tokenTable(b Backend) []Operation {
	return []Operation{
		row("POST", "/v1/tokens", "create_token", "Create a token. The secret is returned only once.", Operate, func(ctx context.Context, in struct{ Body api.NewToken }) (api.Token, error) {
			in.Body.By = actorName(ctx, in.Body.By)
			return b.CreateToken(ctx, in.Body)
		}),
		row("GET", "/v1/tokens", "list_tokens", "List tokens, without their secrets.", Operate, func(ctx context.Context, _ none) (api.TokenList, error) { return b.Tokens(ctx) }),
		row("DELETE", "/v1/tokens/{id}", "revoke_token", "Revoke a token on all nodes and close the connections that use it.", Operate, func(ctx context.Context, in taskID) (none, error) {
			return none{}, b.RevokeToken(ctx, in.ID, actorName(ctx, ""))
		}),
		row("POST", "/v1/cluster/key", "rotate_key", "Start a cluster key rotation. Members fetch the new key, switch to it and then retire the old one, without downtime.", Operate,
			func(ctx context.Context, _ none) (api.KeyRotation, error) {
				return b.RotateKey(ctx, actorName(ctx, ""))
			}),
		row("PUT", "/v1/cluster/key", "rotate_key_to", "Rotate to a cluster key that the caller generated and saved.", Operate,
			func(ctx context.Context, in struct{ Body api.NextClusterKey }) (api.KeyRotation, error) {
				return b.RotateKeyTo(ctx, []byte(in.Body.ClusterKey), actorName(ctx, ""))
			}),
		row("GET", "/v1/cluster/key", "key_rotation", "Get the status of the latest cluster key rotation.", Operate, func(ctx context.Context, _ none) (api.KeyRotation, error) { return b.KeyRotation(ctx) }),
		row("POST", "/v1/nodes/{id}/invite", "invite_node", "Create a single-use token with which an admitted node fetches the cluster key.", Operate, func(ctx context.Context, in taskID) (api.Invitation, error) {
			return b.InviteNode(ctx, in.ID, actorName(ctx, ""))
		}),
		row("POST", "/v1/nodes/enrol", "enrol_node", "Exchange an invitation for the cluster key. For use by nodes only.", Join, func(ctx context.Context, _ none) (api.Enrolment, error) { return b.EnrolNode(ctx) }),
	}
}
