package ops

import (
	"context"

	"github.com/quorate/quorate/node/api"
)

// tokenTable is about who may ask.
func tokenTable(b Backend) []Operation {
	return []Operation{
		row("POST", "/v1/tokens", "create_token", "Make a token, which the answer shows once.", Operate, func(ctx context.Context, in struct{ Body api.NewToken }) (api.Token, error) {
			in.Body.By = by(ctx, in.Body.By)
			return b.CreateToken(ctx, in.Body)
		}),
		row("GET", "/v1/tokens", "list_tokens", "List the tokens, without their text.", Operate, func(ctx context.Context, _ none) (api.TokenList, error) { return b.Tokens(ctx) }),
		row("DELETE", "/v1/tokens/{id}", "revoke_token", "End a token at once, on all nodes, and what was opened with it.", Operate, func(ctx context.Context, in taskID) (none, error) {
			return none{}, b.RevokeToken(ctx, in.ID, by(ctx, ""))
		}),
		row("POST", "/v1/cluster/key", "rotate_key", "Begin a new cluster key: the members get it, sign with it, and then the old one ends. No request is refused meanwhile.", Operate,
			func(ctx context.Context, _ none) (api.KeyRotation, error) { return b.RotateKey(ctx, by(ctx, "")) }),
		row("PUT", "/v1/cluster/key", "rotate_key_to", "Rotate to a cluster key that the caller generated and saved.", Operate,
			func(ctx context.Context, in struct{ Body api.NextClusterKey }) (api.KeyRotation, error) {
				return b.RotateKeyTo(ctx, []byte(in.Body.ClusterKey), by(ctx, ""))
			}),
		row("GET", "/v1/cluster/key", "key_rotation", "Say how far the newest cluster key is.", Operate, func(ctx context.Context, _ none) (api.KeyRotation, error) { return b.KeyRotation(ctx) }),
		row("POST", "/v1/nodes/{id}/invite", "invite_node", "Make a token by which the host of an admitted node gets the cluster's key, once.", Operate, func(ctx context.Context, in taskID) (api.Invitation, error) {
			return b.InviteNode(ctx, in.ID, by(ctx, ""))
		}),
		row("POST", "/v1/nodes/enrol", "enrol_node", "What an invited host asks for; not for clients.", Join, func(ctx context.Context, _ none) (api.Enrolment, error) { return b.EnrolNode(ctx) }),
	}
}
