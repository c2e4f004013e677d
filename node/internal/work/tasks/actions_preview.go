package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/problem"
)

type previewKey struct{}

// isPreview reports whether a request only predicts a decision, and may therefore read a replica that lags.
func isPreview(ctx context.Context) bool { return ctx.Value(previewKey{}) != nil }

// ApprovalsFor returns the number of approvals that [Tasks.Declare] would require of a new action, or the error with
// which it would refuse the action. It stores and records nothing, and its result permits nothing.
func (n *Tasks) ApprovalsFor(ctx context.Context, a *api.ActionRequest) (int, *api.Error) {
	ctx = context.WithValue(ctx, previewKey{}, true)
	b, err := n.newBuilder(ctx, 1, "actions")
	if err == nil {
		err = n.FreshControl(ctx)
	}
	if err != nil {
		return 0, problem.From(err)
	}
	b.owners = keyowner.Find(ctx, n.Router, 1, func(int) (string, string) { return a.FleetID, a.IdempotencyKey })
	b.keyless = 1 // anyShard would take a turn from the declaration
	c, _, refusal := n.declareCommand(ctx, &b, a, 0)
	if refusal != nil {
		return 0, refusal
	}
	return int(c.(*task.Declare).Terms.Approvers), nil
}

// AlwaysRefused reports whether a fleet's rule packs refuse an action whatever its input. Its result permits nothing.
func (n *Tasks) AlwaysRefused(fleet, action, target string) bool {
	packs, _ := n.rules.PacksOf(fleet) // a declaration reports an unreadable pack
	for _, pack := range packs {
		if pack.AlwaysRefuses(fleet, action, target) {
			return true
		}
	}
	return false
}
