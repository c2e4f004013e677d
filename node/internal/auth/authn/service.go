package authn

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// Service manages the cluster's API tokens.
type Service struct {
	*route.Router
	denials    DenialRecorder
	firstToken string // becomes an admin token if the cluster has never had one; may be empty

	fleets *fleet.Service
	tokens atomic.Pointer[map[hash]*token] // copy-on-write

	mu sync.Mutex // serializes updates of tokens

	anonymous anonymousCallers
}

// DenialRecorder counts denied requests, and reports repeated authentication failures to the health checks.
type DenialRecorder interface {
	ops.DenialRecorder
	NotAuthenticated(c api.Caller, err error)
}

// token is a cached token. Its context is canceled when the token expires or is revoked.
type token struct {
	control.Token
	caller  api.Caller
	creator ledger.Principal
	issuer  issuer
	ctx     context.Context
	end     context.CancelCauseFunc
	used    atomic.Int64 // last use in Unix milliseconds; 0 if unused since the node started
}

// expiryInterval is the interval between scans for expired tokens.
const expiryInterval = time.Second

// New returns the token service of r's node and registers its RPC handlers.
func New(r *route.Router, fleets *fleet.Service, denials DenialRecorder, firstToken string) *Service {
	n := &Service{Router: r, fleets: fleets, denials: denials, firstToken: firstToken}
	n.tokens.Store(&map[hash]*token{})
	n.registerHandlers()
	r.Control.Watch(control.TableTokens, n.Changed)
	fleets.WatchPauses(n.Changed)
	return n
}

// Run starts the token expiry loop and offers the first token.
func (n *Service) Run() {
	if n.firstToken != "" {
		n.Background(n.offerFirstToken)
	}
	n.Loop(func() { n.Every(expiryInterval, n.cancelExpired) })
}

// Changed reloads the tokens from the local control shard replica. The state machine calls it after
// each change.
func (n *Service) Changed() {
	n.mu.Lock()
	defer n.mu.Unlock()
	var list []control.Token
	n.Control.View(func(c *control.Control) { list = c.Tokens() })
	old := *n.tokens.Load()
	next := make(map[hash]*token, len(list))
	for _, x := range list {
		t := old[x.Hash]
		disabled := n.fleets.IsDisabled(x.Fleet)
		if t == nil || t.ctx.Err() != nil && !disabled && !t.expired(n.LedgerMillis()) {
			t = &token{Token: x, caller: n.callerOf(&x), issuer: issuerOf(x.Hash)}
			t.ctx, t.end = context.WithCancelCause(n.Ctx)
			n.Control.View(func(c *control.Control) {
				t.creator = c.OwnershipOf(control.ObjectIn(control.TableTokens, string(x.Hash[:]))).Writer
			})
		}
		if disabled {
			t.end(problem.FleetDisabled.Errorf("fleet %s is disabled", x.Fleet))
		}
		next[x.Hash] = t
	}
	n.tokens.Store(&next)
	for h, t := range old {
		if next[h] == nil {
			t.end(problem.TokenRefused("the token was revoked"))
		}
	}
}

// cancelExpired cancels the in-flight requests that use an expired token.
func (n *Service) cancelExpired() {
	now := n.LedgerMillis()
	for _, t := range *n.tokens.Load() {
		if t.expired(now) {
			t.end(problem.TokenRefused("the token has expired"))
		}
	}
}

func (t *token) expired(now int64) bool { return t.EndMillis != 0 && now >= t.EndMillis }

// callerOf returns the identity that a token authenticates.
func (n *Service) callerOf(t *control.Token) api.Caller {
	c := api.Caller{Name: t.Name, Known: api.KnownToken, Roles: t.Roles, Fleet: t.Fleet, Agents: t.Agents, Token: idOf(t.Hash)}
	if fleet.IsShared(t.Roles, t.Fleet) {
		return c.Hiding(n.fleets.Closed)
	}
	return c
}

// creatorsOf returns the admins that a token counts as for separation of duties. Cluster administrators vouch for people, so
// by default their tokens count as nobody else. Whoever has the admin socket always does.
func (n *Service) creatorsOf(t *token) []string {
	c := &t.creator
	switch {
	case c.Token == "" || c.Level == ledger.LevelPlatform && !n.fleets.SeparatesAdmins():
		return nil
	case slices.Contains(c.Creators, c.Name):
		return c.Creators
	}
	return append([]string{c.Name}, c.Creators...)
}
