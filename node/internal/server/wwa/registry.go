package wwa

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/registry"
	"github.com/quorate/quorate/node/internal/registry/identity"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// keyChange is a key rotation request in the registry API's format.
type keyChange struct {
	api.KeyChange
	SignedByOld string `json:"signed_by_old_key"`
}

func (f *adapter) registry() []ops.Operation {
	declare := func(ctx context.Context, r *ops.Request, in api.CapabilityChange) (any, error) {
		e, err := registry.DeclareOp.Call(ctx, f.table, ops.ID(r.Path("id"), in))
		return object{"agent_id": e.AgentID, "capabilities": e.Capabilities, "updated_at": e.UpdatedAt, "signature_valid": e.Signed, "authorised_capabilities": e.Authorised}, err
	}
	return []ops.Operation{
		path("POST", "/registry/register", ops.Work, func(ctx context.Context, _ *ops.Request, in api.NewEntry) (any, error) {
			e, err := registry.RegisterOp.Call(ctx, f.table, in)
			if err != nil {
				return nil, err
			}
			return created(object{"agent_id": e.AgentID, "status": e.Status, "registered_at": e.RegisteredAt, "signature_valid": e.Signed}), nil
		}),
		path("GET", "/registry", ops.View, f.entries),
		path("GET", "/registry/{id}", ops.View, withParameter(f, registry.GetOp, "id")),
		path("PATCH", "/registry/{id}/capabilities", ops.Work, declare),
		path("POST", "/registry/{id}/capabilities", ops.Work, declare),
		path("POST", "/registry/{id}/rotate", ops.Work, func(ctx context.Context, r *ops.Request, in keyChange) (any, error) {
			if in.SignedBy == "" {
				in.SignedBy = in.SignedByOld
			}
			return f.rotateKey(ctx, r.Path("id"), in.KeyChange)
		}),
		path("POST", "/registry/{id}/suspend", ops.Operate, func(ctx context.Context, r *ops.Request, in api.IdentityChange) (any, error) {
			id, err := identity.SuspendOp.Call(ctx, f.table, ops.ID(r.Path("id"), in))
			return object{"agent_id": id.AgentID, "status": id.Status, "suspended_at": id.ChangedAt, "reason": id.Reason}, err
		}),
		path("POST", "/registry/{id}/unsuspend", ops.Operate, func(ctx context.Context, r *ops.Request, in api.IdentityChange) (any, error) {
			id, err := identity.ResumeOp.Call(ctx, f.table, ops.ID(r.Path("id"), in))
			return object{"agent_id": id.AgentID, "status": id.Status}, err
		}),
		path("POST", "/registry/{id}/revoke", ops.Operate, f.revokeIdentity),
		path("GET", "/registry/{id}/audit", ops.Audit, f.auditTrail),
	}
}

func (f *adapter) entries(ctx context.Context, r *ops.Request, _ none) (any, error) {
	list := []object{}
	for q := (api.EntryFilter{Capability: r.Query.Get("capability"), Status: r.Query.Get("status"), Limit: api.MaxPage}); ; {
		page, err := registry.ListOp.Call(ctx, f.table, q)
		if err != nil {
			return nil, err
		}
		for i := range page.Agents {
			e := &page.Agents[i]
			list = append(list, object{"agent_id": e.AgentID, "capabilities": e.Capabilities, "status": e.Status, "state": e.State})
		}
		if q.Cursor = page.NextCursor; q.Cursor == "" {
			return object{"agents": list}, nil
		}
	}
}

// revokeIdentity revokes an agent's identity and reports how many of its tasks are reassigned.
func (f *adapter) revokeIdentity(ctx context.Context, r *ops.Request, in api.IdentityChange) (any, error) {
	held, err := tasks.ListOp.Call(ctx, f.table, api.TaskFilter{AgentID: r.Path("id"), States: []string{ledger.StateAssigned.String(), ledger.StateRunning.String()}, Limit: api.MaxPage})
	if err != nil {
		return nil, err
	}
	id, err := identity.RevokeOp.Call(operator(ctx), f.table, ops.ID(r.Path("id"), in))
	return object{"agent_id": id.AgentID, "status": id.Status, "revoked_at": id.ChangedAt, "reason": id.Reason, "pending_tasks_reassigned": len(held.Tasks)}, err
}

// auditTrail returns the audit records of an agent's registration and key.
func (f *adapter) auditTrail(ctx context.Context, r *ops.Request, _ none) (any, error) {
	list, status := []object{}, ""
	for q := (api.AuditFilter{AgentID: r.Path("id"), Shard: ledger.ControlShard, Limit: api.MaxPage}); ; {
		page, err := audit.ListOp.Call(ctx, f.table, q)
		if err != nil {
			return nil, err
		}
		for i := range page.Records {
			x := &page.Records[i]
			now := status
			switch x.Verb {
			case ledger.VerbIdentityPut:
				now = "active"
			case ledger.VerbIdentityRotate:
				now = "rotating"
			case ledger.VerbIdentityState:
				now = ledger.IdentityStatusInDetail(x.Detail)
			}
			list = append(list, object{"registry_action": x.Verb, "agent_id": x.AgentID, "timestamp": x.Time, "initiated_by": x.Actor, "reason": x.Detail,
				"previous_status": status, "new_status": now, "hash": x.Hash, "seq": x.Seq})
			status = now
		}
		if q.Cursor = page.NextCursor; q.Cursor == "" {
			return object{"agent_id": r.Path("id"), "entries": list}, nil
		}
	}
}
