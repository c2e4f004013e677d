package authn

import (
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Tokens"}

// inviter lets invited hosts fetch the cluster key. The node implements it.
type inviter interface {
	InviteNode(ctx context.Context, nodeID, by string) (api.Invitation, error)
	EnrolNode(ctx context.Context) (api.Enrolment, error)
}

// Operations on tokens, tickets and invitations.
var (
	CreateOp = ops.Declare(Ops, "create_token", "POST /v1/tokens", "Create a token. The secret is returned only once.",
		ops.Operate, ops.InFleet("FleetID"), (*Service).Create)
	_ = ops.Declare(Ops, "list_tokens", "GET /v1/tokens", "List tokens, without their secrets.",
		ops.Operate, ops.ByHandler, ops.NoInput((*Service).List))
	_ = ops.Declare(Ops, "revoke_token", "DELETE /v1/tokens/{id}", "Revoke a token on all nodes and close the connections that use it.",
		ops.Operate, ops.ByHandler, ops.NoOutput((*Service).Revoke))
	TicketOp = ops.Declare(Ops, "create_ticket", "POST /v1/tasks/{id}/tickets", "Create an expiring URL with which a browser reads a task's progress, or its whole stream and files, without a token.",
		ops.View, ops.OfTask("ID"), createTicket, ops.Custom[ops.ByID[api.TicketRequest], api.Ticket])
	_ = ops.Declare(Ops, "invite_node", "POST /v1/nodes/{id}/invite", "Create a single-use token with which an admitted node fetches the cluster key.",
		ops.Operate, ops.ClusterWide, func(n inviter, ctx context.Context, id string) (api.Invitation, error) {
			return n.InviteNode(ctx, id, "")
		})
	_ = ops.Declare(Ops, "enrol_node", "POST /v1/nodes/enrol", "Exchange an invitation for the cluster key. For use by nodes only.",
		ops.Join, ops.ClusterWide, ops.NoInput(inviter.EnrolNode))
)
