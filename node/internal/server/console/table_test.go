package console

import (
	"context"
	"reflect"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/registry/certification"
	"github.com/quorate/quorate/node/internal/server/catalog"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/handoff"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// table returns operations that f handles.
func (f *fake) table() *ops.Table {
	t := catalog.New(func(reflect.Type) (any, error) { return f, nil })
	tasks.ListOp.Override(t, f.Tasks)
	tasks.CountOp.Override(t, f.CountTasks)
	tasks.BulkOp.Override(t, f.BulkTasks)
	health.WhyOp.Override(t, f.Why)
	directory.GetOp.Override(t, f.Agent)
	directory.ListOp.Override(t, f.Agents)
	reserve.ListOp.Override(t, f.Reservations)
	handoff.ListOp.Override(t, f.Handoffs)
	credential.CostsOp.Override(t, f.Costs)
	audit.ListOp.Override(t, f.Audit)
	certification.VerifyOp.Override(t, f.Certification)
	authn.CreateOp.Override(t, f.CreateToken)
	f.overrideSteps(t)
	tasks.GetOp.Override(t, func(ctx context.Context, in ops.Wait) (api.Task, error) { return f.Task(ctx, in.ID, in.Wait) })
	members.ListOp.Override(t, func(ctx context.Context, in ops.None) (api.NodeList, error) { return f.Nodes(ctx) })
	tasks.ApproveOp.Override(t, func(ctx context.Context, in ops.ByID[api.Judgement]) (api.Task, error) {
		return f.Approve(ctx, in.ID, in.Body)
	})
	tasks.RejectOp.Override(t, func(ctx context.Context, in ops.ByID[api.Judgement]) (api.Task, error) {
		return f.Reject(ctx, in.ID, in.Body)
	})
	reserve.ReleaseOp.Override(t, func(ctx context.Context, in reserve.ReleaseInput) (ops.None, error) {
		return ops.None{}, f.Release(ctx, in.ID, ops.Actor(ctx, ""), in.Reason)
	})
	members.DrainOp.Override(t, func(ctx context.Context, in string) (api.ClusterNode, error) {
		return f.DrainNode(ctx, in, ops.Actor(ctx, ""))
	})
	tasks.RollbackSessionOp.Override(t, func(ctx context.Context, in ops.ByID[api.SessionRollback]) (api.Task, error) {
		return f.RollbackSession(ctx, in.ID, in.Body)
	})
	return t
}
