package authn

import (
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Token limits.
const (
	maxTTL      = 100 * 365 * 24 * time.Hour
	maxAgents   = 64 // agent ID patterns
	maxCreators = 16 // see api.Caller
	// MaxFleetTokens limits the tokens of a fleet whose own admin creates them, so that one fleet cannot
	// use up the cluster's limit.
	MaxFleetTokens = 1024
)

// uses maps token IDs to the time of their last use on one node.
type uses struct {
	Millis map[string]int64 `json:"millis"`
}

type usesRequest struct{}

func (n *Service) registerHandlers() {
	route.Handle(n.Router, route.MethodTokens, n.listHere)
	route.Handle(n.Router, route.MethodTokenUses, n.usesHere)
}

// Create creates a token. The result is the only place where its secret appears.
func (n *Service) Create(ctx context.Context, in api.NewToken) (api.Token, error) {
	return n.Import(ctx, in, newToken())
}

// CheckImport returns an error unless text is a token, and no other bearer than name has it.
func (n *Service) CheckImport(name, text string) error {
	if !wellFormed(text) {
		return problem.InvalidToken.Errorf("the token is truncated or altered; use an intact copy")
	}
	if t := (*n.tokens.Load())[sha256.Sum256([]byte(text))]; t != nil && t.Name != name {
		return problem.InvalidToken.Errorf("the token belongs to %s; use one that was created for %s", t.Name, name)
	}
	return nil
}

// Import creates a token with a secret that has passed [Service.CheckImport]. It can be repeated.
func (n *Service) Import(ctx context.Context, in api.NewToken, text string) (api.Token, error) {
	if err := check(&in); err != nil {
		return api.Token{}, err
	}
	if err := n.Upgraded(ctx, "tokens"); err != nil {
		return api.Token{}, err
	}
	if err := n.checkFleet(ctx, &in); err != nil {
		return api.Token{}, err
	}
	c := &control.TokenPut{Hash: sha256.Sum256([]byte(text)), Name: in.Name, Roles: in.Roles, Fleet: in.FleetID, Agents: in.Agents, By: in.By}
	now := n.LedgerMillis()
	if in.TTLSeconds > 0 {
		c.EndMillis = now + in.TTLSeconds*1000
	}
	if err := n.CommitControl(ctx, c, problem.RefusedOr(problem.NoToken(""))); err != nil {
		return api.Token{}, err
	}
	made := toAPI(&control.Token{Hash: c.Hash, Name: c.Name, Roles: c.Roles, Fleet: c.Fleet, Agents: c.Agents, EndMillis: c.EndMillis, By: c.By, Millis: now})
	made.Token = text
	return made, nil
}

// checkFleet checks the fleet of a new token, and that a fleet's admin grants no more than it has.
func (n *Service) checkFleet(ctx context.Context, in *api.NewToken) error {
	if in.FleetID == "" {
		return nil
	}
	caller := api.CallerOf(ctx)
	if caller.Fleet != "" && n.countOf(caller.Fleet) >= MaxFleetTokens {
		return problem.InvalidToken.Errorf("fleet %s has reached its limit of %d tokens; revoke unused ones", caller.Fleet, MaxFleetTokens)
	}
	if caller.Fleet != "" && !ledger.SameActor(caller.Name, in.Name) && n.tokenWhere(func(t *token) bool { return t.reserves(in) }) != nil {
		e := problem.NameTaken("token", in.Name)
		e.Detail = "the name " + in.Name + " belongs to a token from a cluster administrator or single sign-on"
		return e
	}
	if len(caller.Creators) >= maxCreators {
		return problem.InvalidToken.Errorf("your token descends from %d other admins, which is the limit; use one from a cluster administrator", maxCreators)
	}
	if caller.Fleet != "" && len(caller.Agents) > 0 {
		if len(in.Agents) == 0 {
			in.Agents = caller.Agents
		}
		for _, p := range in.Agents {
			if !caller.SpeaksFor(p) {
				return problem.AgentNotYours(caller.Name, p, caller.Agents)
			}
		}
	}
	if slices.Contains(in.Roles, api.RoleAgent) { // an older release would give the token's agents every fleet's tasks
		if e := fleet.CheckName("fleet_id", in.FleetID); e != nil {
			return e
		}
		if err := n.RequireFormat(ctx, ledger.Format3, "agent tokens with a fleet"); err != nil {
			return err
		}
	}
	if e := n.fleets.Admit(ctx, in.FleetID); e != nil {
		return e
	}
	return nil
}

// reserves reports whether a fleet's admin would pose as the bearer of t with a new token.
func (t *token) reserves(in *api.NewToken) bool {
	if !ledger.SameActor(t.Name, in.Name) {
		return false
	}
	approves := ops.HasScope(&api.Caller{Roles: slices.Concat(t.Roles, in.Roles)}, ops.Approve)
	return t.Fleet == "" || t.Fleet == in.FleetID && approves && t.creator.Level != ledger.LevelFleet
}

// countOf returns the number of a fleet's tokens in the local replica.
func (n *Service) countOf(fleet string) (count int) {
	for _, t := range *n.tokens.Load() {
		if t.Fleet == fleet {
			count++
		}
	}
	return count
}

func check(in *api.NewToken) error {
	if in.Name == "" || len(in.Roles) == 0 {
		return problem.InvalidToken.Errorf("a token needs a name and at least one of these roles: %s", strings.Join(ops.Roles(), ", "))
	}
	for _, r := range in.Roles {
		if !slices.Contains(ops.Roles(), r) {
			return problem.InvalidToken.Errorf("unknown role %.64q; use one of %s", r, strings.Join(ops.Roles(), ", "))
		}
	}
	switch {
	case in.TTLSeconds < 0 || in.TTLSeconds > int64(maxTTL/time.Second):
		return problem.InvalidToken.Errorf("ttl_seconds is %d; must be 1 second to 100 years, or 0 for no expiry", in.TTLSeconds)
	case len(in.Agents) > maxAgents:
		return problem.InvalidToken.Errorf("the token has %d agent patterns; the limit is %d", len(in.Agents), maxAgents)
	}
	if slices.Contains(in.Agents, "") {
		return problem.InvalidToken.Errorf("an agent pattern is empty; use an agent ID, which may contain * wildcards")
	}
	if e := spec.CheckBy(in.By); e != nil {
		return e
	}
	for field, names := range map[string][]string{"name": {in.Name}, "fleet_id": {in.FleetID}, "agents": in.Agents} {
		if e := cmp.Or(spec.CheckNames(field, names...), spec.CheckText(field, names...)); e != nil {
			return e
		}
	}
	return nil
}

// Revoke revokes the token with the given ID. A fleet's admin can revoke only that fleet's tokens.
func (n *Service) Revoke(ctx context.Context, id string) error {
	by := api.CallerOf(ctx).Name
	if e := spec.CheckBy(by); e != nil {
		return e
	}
	if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
		return problem.From(err)
	}
	var found *hash
	n.Control.View(func(c *control.Control) {
		for _, t := range c.Tokens() {
			if idOf(t.Hash) == id && manages(ctx, t.Fleet) {
				found = &t.Hash
			}
		}
	})
	if found == nil {
		return problem.NoToken(id)
	}
	// Applying the command cancels ctx if the caller uses this token, as an enrolling node does.
	return n.CommitControl(context.WithoutCancel(ctx), &control.TokenRemove{Hash: *found, By: by}, problem.RefusedOr(problem.NoToken(id)))
}

// manages reports whether the caller may list and revoke a token of the given fleet.
func manages(ctx context.Context, fleet string) bool {
	mine := api.CallerOf(ctx).Fleet
	return mine == "" || mine == fleet
}

// SharedTokens returns the unexpired agent tokens that have no fleet.
func (n *Service) SharedTokens(ctx context.Context) ([]api.Token, error) {
	list, err := n.List(ctx)
	now := n.LedgerMillis()
	return slices.DeleteFunc(list.Tokens, func(t api.Token) bool {
		return !fleet.IsShared(t.Roles, t.FleetID) || t.ExpiresAt != nil && t.ExpiresAt.UnixMilli() <= now
	}), err
}

// List returns the tokens that the caller manages, oldest first.
func (n *Service) List(ctx context.Context) (api.TokenList, error) {
	list, err := route.Read(ctx, n.Router, spec.ControlShard, route.MethodTokens, usesRequest{}, n.listHere)
	if err != nil {
		return list, err
	}
	list.Tokens = slices.DeleteFunc(list.Tokens, func(t api.Token) bool { return !manages(ctx, t.FleetID) })
	used := map[string]int64{}
	own, _ := n.usesHere(ctx, usesRequest{})
	note := func(u uses) {
		for id, at := range u.Millis {
			used[id] = max(used[id], at)
		}
	}
	note(own)
	for _, x := range n.Others() {
		if u, err := route.CallPeer[usesRequest, uses](ctx, n.Router, x.RaftID, route.MethodTokenUses, usesRequest{}); err == nil {
			note(u)
		} // skip unreachable nodes; last-use times are best effort
	}
	for i := range list.Tokens {
		if at := used[list.Tokens[i].ID]; at != 0 {
			t := time.UnixMilli(at).UTC()
			list.Tokens[i].LastUsed = &t
		}
	}
	return list, nil
}

func (n *Service) listHere(ctx context.Context, _ usesRequest) (api.TokenList, error) {
	if err := n.Barrier(ctx, spec.ControlShard); err != nil {
		return api.TokenList{}, err
	}
	var list []control.Token
	n.Control.View(func(c *control.Control) { list = c.Tokens() })
	return Describe(list), nil
}

// Describe sorts tokens, oldest first, and returns their API form.
func Describe(list []control.Token) api.TokenList {
	slices.SortFunc(list, func(a, b control.Token) int { return cmp.Compare(a.Millis, b.Millis) })
	out := api.TokenList{Tokens: make([]api.Token, len(list))}
	for i := range list {
		out.Tokens[i] = toAPI(&list[i])
	}
	return out
}

func (n *Service) usesHere(context.Context, usesRequest) (uses, error) {
	u := uses{Millis: map[string]int64{}}
	for h, t := range *n.tokens.Load() {
		if at := t.used.Load(); at != 0 {
			u.Millis[idOf(h)] = at
		}
	}
	return u, nil
}

func toAPI(t *control.Token) api.Token {
	out := api.Token{ID: idOf(t.Hash), Name: t.Name, Roles: t.Roles, FleetID: t.Fleet, Agents: t.Agents, CreatedBy: t.By, CreatedAt: time.UnixMilli(t.Millis).UTC()}
	if t.EndMillis != 0 {
		end := time.UnixMilli(t.EndMillis).UTC()
		out.ExpiresAt = &end
	}
	return out
}
