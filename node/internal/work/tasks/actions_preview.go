package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// ApprovalsFor returns the number of approvals that [Tasks.Declare] would require of a new action, or the error with
// which it would refuse the action. It stores and records nothing, and its result permits nothing.
func (n *Tasks) ApprovalsFor(ctx context.Context, a *api.ActionRequest) (int, *api.Error) {
	b, err := n.newBuilder(ctx, 1, "actions")
	if err == nil {
		err = n.FreshControl(ctx)
	}
	if err != nil {
		return 0, problem.From(err)
	}
	b.owners = n.FindOwners(ctx, 1, func(int) (string, string) { return a.FleetID, a.IdempotencyKey })
	b.keyless = 1 // anyShard would take a turn from the declaration
	c, _, refusal := n.declareCommand(ctx, &b, a, 0)
	if refusal != nil {
		return 0, refusal
	}
	return int(c.(*ledger.Declare).Terms.Approvers), nil
}
