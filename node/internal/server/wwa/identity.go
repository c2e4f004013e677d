package wwa

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/registry/identity"
	"github.com/quorate/quorate/node/internal/work/directory"
)

// newIdentity is a registration request. The owner may be given as top-level fields.
type newIdentity struct {
	api.NewIdentity
	OwnerName    string          `json:"owner_name"`
	OwnerEmail   string          `json:"owner_email"`
	Capabilities json.RawMessage `json:"capabilities"`
}

func (f *adapter) identities() []ops.Operation {
	return []ops.Operation{
		path("POST", "/identity/register", ops.Work, func(ctx context.Context, _ *ops.Request, in newIdentity) (any, error) {
			return f.newIdentity(ctx, &in)
		}),
		path("POST", "/identity", ops.Work, f.registerWithIdentity),
		path("GET", "/identity/{id}", ops.View, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			id, err := identity.GetOp.Call(ctx, f.table, r.Path("id"))
			return object{"agent_id": id.AgentID, "public_key": id.PublicKey, "status": id.Status, "created_at": id.CreatedAt, "expires_at": id.ExpiresAt,
				"did": didOf(id.AgentID), "owner": id.Owner, "old_key_expires": id.OldKeyEnds}, err
		}),
		path("DELETE", "/identity/{id}", ops.Work, func(ctx context.Context, r *ops.Request, _ none) (any, error) {
			return f.deregisterAgent(ctx, r.Path("id"))
		}),
		path("POST", "/identity/verify", ops.View, withBody(f, identity.VerifyOp)),
		path("POST", "/identity/{id}/rotate", ops.Work, func(ctx context.Context, r *ops.Request, in api.KeyChange) (any, error) {
			return f.rotateKey(ctx, r.Path("id"), in)
		}),
		path("POST", "/identity/{id}/revoke", ops.Work, func(ctx context.Context, r *ops.Request, in api.IdentityChange) (any, error) {
			id, err := identity.RevokeOp.Call(ctx, f.table, ops.ID(r.Path("id"), in))
			return object{"agent_id": id.AgentID, "status": id.Status, "revoked_at": id.ChangedAt, "reason": id.Reason, "pending_tasks_reassigned": true}, err
		}),
	}
}

func didOf(agentID string) string { return "did:wwa:" + agentID }

func (f *adapter) newIdentity(ctx context.Context, in *newIdentity) (any, error) {
	if in.Owner == nil && in.OwnerName+in.OwnerEmail != "" {
		in.Owner, _ = json.Marshal(object{"name": in.OwnerName, "email": in.OwnerEmail}) // cannot fail
	}
	id, err := identity.RegisterOp.Call(ctx, f.table, in.NewIdentity)
	if err != nil {
		return nil, err
	}
	return created(object{"agent_id": id.AgentID, "status": id.Status, "public_key": id.PublicKey, "registered_at": id.RegisteredAt, "did": didOf(id.AgentID)}), nil
}

// registerWithIdentity registers an identity and its capabilities from one request, as sent by the WWA reference
// agent.
func (f *adapter) registerWithIdentity(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	var in newIdentity
	if e := ops.DecodeLenient(body, &in); e != nil {
		return nil, e
	}
	if len(in.Capabilities) > 0 {
		m, err := ops.PublishedManifest(body)
		if err != nil {
			return nil, err
		}
		if _, err := directory.RegisterOp.Call(ctx, f.table, m); err != nil {
			return nil, err
		}
	}
	return f.newIdentity(ctx, &in)
}

// deregisterAgent deregisters an agent. Its key is kept so that it can register again.
func (f *adapter) deregisterAgent(ctx context.Context, id string) (any, error) {
	_, err := directory.DeregisterOp.Call(ctx, f.table, id)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Status == http.StatusNotFound {
		_, err = identity.GetOp.Call(ctx, f.table, id) // succeed if the identity exists but has no registered agent
	}
	return nil, err
}

func (f *adapter) rotateKey(ctx context.Context, id string, in api.KeyChange) (any, error) {
	x, err := identity.RotateOp.Call(ctx, f.table, ops.ID(id, in))
	return object{"agent_id": x.AgentID, "status": x.Status, "old_key_expires": x.OldKeyEnds}, err
}
