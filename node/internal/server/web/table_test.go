package web

import (
	"cmp"
	"context"
	"net/http"
	"reflect"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/catalog"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// backend is a fake, or a type that embeds one and replaces its event stream.
type backend interface {
	Events(context.Context, api.EventRequest, func(string), func(api.Event) error) error
	base() *fake
}

func (f *fake) base() *fake { return f }

// newHandler returns a server whose operations are handled by b.
func newHandler(b backend, cfg Config) http.Handler {
	f, t := b.base(), catalog.New(func(reflect.Type) (any, error) { panic("the test did not expect this operation") })
	tasks.ListOp.Override(t, f.Tasks)
	directory.RegisterOp.Override(t, f.Register)
	directory.ListOp.Override(t, f.Agents)
	audit.ListOp.Override(t, f.Audit)
	agents.LeaseOp.Override(t, f.Lease)
	tasks.SubmitOp.Override(t, func(ctx context.Context, in tasks.Batch[api.TaskSpec]) ([]api.SubmitVerdict, error) {
		return f.Submit(ctx, in.Items, in.By)
	})
	tasks.GetOp.Override(t, func(ctx context.Context, in ops.Wait) (api.Task, error) { return f.Task(ctx, in.ID, in.Wait) })
	tasks.CancelOp.Override(t, func(ctx context.Context, in ops.ByID[tasks.ReasonBody]) (api.Task, error) {
		return f.Cancel(ctx, in.ID, in.Body.By, in.Body.Reason)
	})
	tasks.EraseOp.Override(t, func(ctx context.Context, in ops.ByID[tasks.ReasonBody]) (api.Task, error) {
		return f.Erase(ctx, in.ID, in.Body.By, in.Body.Reason)
	})
	agents.RenewOp.Override(t, func(ctx context.Context, in ops.ByID[api.Claim]) (api.Renewal, error) {
		return f.Renew(ctx, in.ID, in.Body)
	})
	directory.HeartbeatOp.Override(t, func(ctx context.Context, in ops.ByID[api.Heartbeat]) (api.HeartbeatAck, error) {
		return f.Heartbeat(ctx, in.ID, in.Body)
	})
	agents.SettleOp.Override(t, func(ctx context.Context, in agents.SettleBody) (agents.SettleAnswer, error) {
		v, err := f.Settle(ctx, in.AgentID, in.Outcomes)
		return agents.SettleAnswer{Outcomes: v}, err
	})
	directory.DeregisterOp.Override(t, func(ctx context.Context, in string) (ops.None, error) { return ops.None{}, f.Deregister(ctx, in) })
	agents.SessionOp.Override(t, func(ctx context.Context, in agents.SessionInput) (ops.None, error) {
		return ops.None{}, f.Session(ctx, in.AgentID, in.Held, in.Send)
	})
	directory.OverviewOp.Override(t, func(ctx context.Context, in ops.None) (api.Overview, error) { return f.Overview(ctx) })
	audit.CheckpointOp.Override(t, func(ctx context.Context, in ops.None) ([]byte, error) { return f.Checkpoint(ctx) })
	audit.KeysOp.Override(t, func(ctx context.Context, in ops.None) (string, error) { return f.AuditKeys(ctx) })
	audit.ArchivedOp.Override(t, func(ctx context.Context, in ops.None) (api.ArchivePage, error) { return f.Archived(ctx) })
	audit.ProofOp.Override(t, func(ctx context.Context, in audit.ProofQuery) (any, error) {
		return f.Prove(ctx, *in.Shard, in.Seq, *cmp.Or(in.FromSize, new(uint64)))
	})
	audit.ExportOp.Override(t, func(ctx context.Context, in audit.ExportInput) (ops.None, error) {
		return ops.None{}, f.ExportAudit(ctx, in.Filter, in.Each)
	})
	audit.ExportAllOp.Override(t, func(ctx context.Context, in audit.ExportAllInput) (ops.None, error) {
		return ops.None{}, f.Export(ctx, in.Sizes, in.To)
	})
	audit.BackupOp.Override(t, func(ctx context.Context, in audit.BackupInput) (ops.None, error) {
		return ops.None{}, f.Backup(ctx, in.Shard, in.To)
	})
	audit.EventsOp.Override(t, func(ctx context.Context, in audit.EventsInput) (ops.None, error) {
		return ops.None{}, b.Events(ctx, in.EventRequest, in.Ready, in.Each)
	})
	if k, ok := b.(*keeping); ok {
		tasks.SetRetentionOp.Override(t, k.SetRetention)
		tasks.RemoveRetentionOp.Override(t, func(ctx context.Context, in string) (ops.None, error) {
			return ops.None{}, k.RemoveRetention(ctx, in, ops.Actor(ctx, ""))
		})
	}
	return New(f, t, cfg)
}
