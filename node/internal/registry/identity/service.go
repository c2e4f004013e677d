package identity

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	// freshFor is the maximum difference between a signed message's timestamp and ledger time, in
	// either direction.
	freshFor = time.Minute
	maxOwner = 4 << 10 // bytes
)

// Identities manages agents' public keys.
type Identities struct {
	*route.Router
	fleets *fleet.Service
}

// New returns an Identities and registers its RPC handler.
func New(r *route.Router, fleets *fleet.Service) *Identities {
	n := &Identities{r, fleets}
	route.Handle(n.Router, route.MethodIdentity, n.readLocal)
	return n
}

type getRequest struct {
	AgentID string `json:"agent_id"`
}

// readLocal reads an identity at the control shard's leader.
func (n *Identities) readLocal(ctx context.Context, q getRequest) (api.Identity, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return api.Identity{}, err
	}
	x, ok := n.at(q.AgentID)
	if !ok {
		return api.Identity{}, problem.NoIdentity(q.AgentID)
	}
	return n.Render(&x), nil
}

func (n *Identities) at(agentID string) (x control.Identity, ok bool) {
	n.Control.View(func(c *control.Control) { x, ok = c.Identity(agentID) })
	return x, ok
}

// current returns an identity, but first waits until the local replica has every acknowledged change.
// Otherwise a lagging follower would accept a revoked or replaced key.
func (n *Identities) current(ctx context.Context, agentID string) (control.Identity, error) {
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return control.Identity{}, problem.From(err)
	}
	x, ok := n.at(agentID)
	if !ok || !n.Sees(ctx, agentID) {
		return control.Identity{}, problem.NoIdentity(agentID)
	}
	return x, nil
}

// Render converts an identity to its API form.
func (n *Identities) Render(x *control.Identity) api.Identity {
	at := func(millis int64) *time.Time {
		t := time.UnixMilli(millis).UTC()
		return &t
	}
	out := api.Identity{AgentID: x.Agent, PublicKey: hex.EncodeToString(x.Key[:]), Status: x.Status.String(), Reason: x.Reason, Owner: x.About,
		RegisteredAt: *at(x.Millis), CreatedAt: *at(x.Millis), ChangedAt: *at(x.ChangedMillis)}
	if x.EndMillis != 0 {
		out.ExpiresAt = at(x.EndMillis)
	}
	if x.Status == control.IdentityActive && n.LedgerMillis() < x.OldUntilMillis {
		out.Status, out.OldKeyEnds = "rotating", at(x.OldUntilMillis)
	}
	return out
}

// keys returns the keys that are currently valid for an agent, or nil if its identity is inactive
// or expired.
func (n *Identities) keys(x *control.Identity) [][32]byte {
	now := n.LedgerMillis()
	switch {
	case x.Status != control.IdentityActive || x.EndMillis != 0 && now >= x.EndMillis:
		return nil
	case now < x.OldUntilMillis:
		return [][32]byte{x.Key, x.Old}
	}
	return [][32]byte{x.Key}
}

// Identity returns an agent's identity.
func (n *Identities) Identity(ctx context.Context, agentID string) (api.Identity, error) {
	if api.CallerOf(ctx).Confined() {
		x, err := n.current(ctx, agentID)
		if err != nil {
			return api.Identity{}, err
		}
		return n.Render(&x), nil
	}
	return route.Read(ctx, n.Router, spec.ControlShard, route.MethodIdentity, getRequest{agentID}, n.readLocal)
}

// Register stores an agent's public key.
func (n *Identities) Register(ctx context.Context, in api.NewIdentity) (api.Identity, error) {
	key, ok := publicKey(in.PublicKey)
	if !ok {
		return api.Identity{}, problem.BadKey("public_key")
	}
	if len(in.Owner) > maxOwner {
		return api.Identity{}, problem.PayloadTooLarge("owner", len(in.Owner), maxOwner)
	}
	if in.AgentID == "" || len(in.AgentID) > spec.MaxNameBytes || strings.ContainsAny(in.AgentID, "/ \t\n") {
		return api.Identity{}, problem.AgentIDMissing("agent_id must be 1 to 256 bytes with no slash or whitespace")
	}
	if e := spec.CheckText("agent_id", in.AgentID); e != nil {
		return api.Identity{}, e
	}
	if err := n.claimForKey(ctx, in.AgentID); err != nil {
		return api.Identity{}, err
	}
	c := &control.IdentityPut{Agent: in.AgentID, Key: key, About: in.Owner, By: api.CallerOf(ctx).Name}
	if in.ExpiresAt != nil {
		c.EndMillis = n.Cfg.Clock.LedgerMillis(*in.ExpiresAt)
	}
	return n.change(ctx, in.AgentID, c)
}

// change proposes a change to an identity and returns the updated identity.
func (n *Identities) change(ctx context.Context, agentID string, c ledger.Command) (api.Identity, error) {
	if err := n.Upgraded(ctx, "agent identities"); err != nil {
		return api.Identity{}, err
	}
	if err := n.CommitControl(ctx, c, func(o ledger.Outcome) *api.Error { return problem.RefusedIdentity(agentID, o) }); err != nil {
		return api.Identity{}, err
	}
	return n.Identity(ctx, agentID)
}

// Signed reports whether the agent signed message. It does not check the message's age. The caller
// must have waited for the local replica to catch up.
func (n *Identities) Signed(agentID string, message json.RawMessage, signature string) bool {
	x, ok := n.at(agentID)
	return ok && signedBy(message, signature, n.keys(&x)...)
}

// Verify checks that a message has a valid signature from the agent and a recent timestamp.
func (n *Identities) Verify(ctx context.Context, in api.SignedMessage) (api.Verification, error) {
	v := api.Verification{AgentID: in.AgentID, VerifiedAt: time.UnixMilli(n.LedgerMillis()).UTC()}
	x, err := n.current(ctx, in.AgentID)
	if err != nil {
		if problem.From(err).Status == 404 {
			v.Reason = "unknown_agent"
			return v, nil
		}
		return v, err
	}
	v.Status = n.Render(&x).Status
	keys := n.keys(&x)
	switch {
	case keys == nil:
		v.Reason = "not_active"
	case !signedBy(in.Message, in.Signature, keys...):
		v.Reason = "signature_mismatch"
	case !n.fresh(in.Message, in.AgentID):
		v.Reason = "message_expired"
	default:
		v.Valid = true
	}
	return v, nil
}

// message is the signed content.
type message struct {
	AgentID   string          `json:"agent_id"`
	Timestamp json.RawMessage `json:"timestamp"`
	Payload   struct {
		Type string `json:"type"`
		Key  string `json:"new_public_key"`
	} `json:"payload"`
}

// fresh reports whether a message names the agent and has a timestamp within freshFor of now. This
// limits replay attacks.
func (n *Identities) fresh(raw json.RawMessage, agentID string) bool {
	var m message
	if json.Unmarshal(raw, &m) != nil && m.AgentID == "" || m.AgentID != agentID {
		return false
	}
	var at time.Time
	if json.Unmarshal(m.Timestamp, &at) != nil {
		var seconds float64
		if json.Unmarshal(m.Timestamp, &seconds) != nil {
			return false
		}
		at = time.UnixMilli(int64(seconds * 1000))
	}
	off := n.Cfg.Clock.Wall().Sub(at)
	return max(off, -off) <= freshFor
}

// mayManageKey reports whether the caller may change the agent's key without a signature. That holds for
// an admin, for a token scoped to the agent, and for an in-process caller.
func mayManageKey(ctx context.Context, agentID string) bool {
	c := api.CallerOf(ctx)
	return c.Known == "" || slices.Contains(c.Roles, api.RoleAdmin) || c.Proven() && len(c.Agents) > 0 && c.SpeaksFor(agentID)
}

// Rotate replaces an agent's key. The old key stays valid for one day.
func (n *Identities) Rotate(ctx context.Context, agentID string, in api.KeyChange) (api.Identity, error) {
	key, ok := publicKey(in.NewPublicKey)
	if !ok {
		return api.Identity{}, problem.BadKey("new_public_key")
	}
	x, err := n.current(ctx, agentID)
	if err != nil {
		return api.Identity{}, err
	}
	if !mayManageKey(ctx, agentID) {
		var m message
		_ = json.Unmarshal(in.Message, &m) // a malformed message fails the checks below
		said, _ := publicKey(m.Payload.Key)
		if !signedBy(in.Message, in.SignedBy, x.Key) || said != key || m.Payload.Type != "key_rotation" || !n.fresh(in.Message, agentID) {
			return api.Identity{}, problem.NotSigned("rotation_message")
		}
	}
	return n.change(ctx, agentID, &control.IdentityRotate{Agent: agentID, Old: x.Key, Key: key, By: api.CallerOf(ctx).Name})
}

// Revoke permanently revokes an identity. The agent's tasks are reassigned.
func (n *Identities) Revoke(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error) {
	x, err := n.current(ctx, agentID)
	if err != nil {
		return api.Identity{}, err
	}
	if !mayManageKey(ctx, agentID) && !n.signedRevocation(&x, in) {
		return api.Identity{}, problem.NotSigned("revocation")
	}
	return n.change(ctx, agentID, &control.IdentityState{Agent: agentID, Status: control.IdentityRevoked, Reason: in.Reason, By: api.CallerOf(ctx).Name})
}

// signedRevocation reports whether the agent signed the revocation. Published clients do not send the signed
// timestamp, so the function tries every timestamp, in whole seconds, within freshFor of now.
func (n *Identities) signedRevocation(x *control.Identity, in api.IdentityChange) bool {
	now := n.Cfg.Clock.Wall().Unix()
	reason, _ := json.Marshal(in.Reason) // marshaling a string cannot fail
	agent, _ := json.Marshal(x.Agent)
	for at := now + 1; at >= now-int64(freshFor/time.Second); at-- {
		m := []byte(`{"agent_id":` + string(agent) + `,"payload":{"reason":` + string(reason) + `,"type":"revocation"},"timestamp":` + strconv.FormatInt(at, 10) + `}`)
		if signedBy(m, in.SignedBy, x.Key) {
			return true
		}
	}
	return false
}

// Suspend blocks an agent until Resume is called. Its tasks are reassigned.
func (n *Identities) Suspend(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error) {
	return n.change(ctx, agentID, &control.IdentityState{Agent: agentID, Status: control.IdentitySuspended, Reason: in.Reason, By: api.CallerOf(ctx).Name})
}

// Resume lifts a suspension.
func (n *Identities) Resume(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error) {
	return n.change(ctx, agentID, &control.IdentityState{Agent: agentID, Status: control.IdentityActive, Reason: in.Reason, By: api.CallerOf(ctx).Name})
}
