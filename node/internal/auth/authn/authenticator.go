package authn

import (
	"context"
	"crypto/sha256"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/taskkey"
)

// Authenticator validates a request's token and role.
type Authenticator struct {
	// TokenService returns the token service, or an error if the node has not joined a cluster yet.
	TokenService func() (*Service, error)
	failures     failureLimiter
}

// catchUp is how long a request with an unknown token waits for the local control shard replica to
// catch up. The token may have just been created through another node.
const catchUp = time.Second

// consolePath starts the paths of the console, where a visit without a valid token is the usual way to sign in.
const consolePath = "/ui/"

// Enter authenticates the request's bearer token and authorizes the caller for operation o. The returned context is
// canceled when the token expires or is revoked. Call the returned function when the request is done.
func (d *Authenticator) Enter(r *http.Request, o *ops.Operation) (ctx context.Context, leave func(), err error) {
	return d.Prove(r, bearer(r), o)
}

// Prove is like Enter but takes the token as an argument.
func (d *Authenticator) Prove(r *http.Request, text string, o *ops.Operation) (ctx context.Context, leave func(), err error) {
	n, err := d.TokenService()
	if err != nil {
		return nil, nil, err
	}
	who := api.Caller{Name: ops.HostOf(r.RemoteAddr)}
	defer func() {
		if err != nil {
			n.denials.Denied(who, o.Name, err)
		}
		if err != nil && text != "" && !strings.HasPrefix(r.URL.Path, consolePath) {
			n.denials.NotAuthenticated(who, err)
		}
	}()
	if text == "" {
		return nil, nil, problem.TokenMissing()
	}
	t, err := n.find(r.Context(), text, ops.HostOf(r.RemoteAddr), &d.failures)
	if err != nil {
		return nil, nil, err
	}
	who = t.caller
	who.Creators = n.creatorsOf(t)
	if n.fleets.HasPauses() && n.fleets.IsDisabled(who.Fleet) {
		return nil, nil, problem.FleetDisabled.Errorf("fleet %s is disabled", who.Fleet)
	}
	if err := ops.Authorize(&who, o); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancelCause(api.WithCaller(ops.WithDenials(r.Context(), n.denials), who))
	stop := context.AfterFunc(t.ctx, func() { cancel(context.Cause(t.ctx)) })
	return ctx, func() { stop(); cancel(nil) }, nil
}

// Welcome admits a request while authentication is not enforced. A known token is still checked. If keyed is
// true, the cluster has a key, and callers without a known token are recorded for `quorate doctor`.
func (d *Authenticator) Welcome(r *http.Request, o *ops.Operation, keyed bool) (ctx context.Context, leave func(), err error) {
	n, err := d.TokenService()
	if err != nil {
		return r.Context(), func() {}, nil // an operation that needs a cluster returns its own error
	}
	if text := bearer(r); text != "" && (*n.tokens.Load())[sha256.Sum256([]byte(text))] != nil {
		return d.Enter(r, o)
	}
	if keyed {
		n.anonymous.note(r)
	}
	return ops.WithDenials(r.Context(), n.denials), func() {}, nil
}

// bearer returns the request's bearer token, or "". Outside the proxy, a task API key stands for its token.
func bearer(r *http.Request) string {
	scheme, text, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return taskkey.Parse(strings.TrimSpace(text)).Token
}

// find looks up and validates a token.
func (n *Service) find(ctx context.Context, text, host string, w *failureLimiter) (*token, error) {
	h, now := sha256.Sum256([]byte(text)), n.LedgerMillis()
	t := (*n.tokens.Load())[h]
	if t == nil {
		if !w.allow(host, now) {
			return nil, problem.TooManyWrongTokens.Errorf("%s sent too many invalid tokens in one second", host)
		}
		if !wellFormed(text) {
			return nil, problem.TokenRefused("the token is truncated, altered or not a Quorate token")
		}
		ctx, cancel := n.WithPeerTimeout(ctx, catchUp)
		defer cancel()
		err := n.WaitCaughtUp(ctx, spec.ControlShard)
		switch t = (*n.tokens.Load())[h]; {
		case t == nil && err != nil:
			return nil, problem.NotThereYet.Errorf("this node does not know the token, and cannot reach the control shard's leader to check whether it is new")
		case t == nil:
			return nil, problem.TokenRefused("the token is unknown to this cluster; it may have been revoked")
		}
	}
	if t.expired(now) {
		return nil, problem.TokenRefused("the token has expired")
	}
	if at := t.used.Load(); now-at >= 1000 { // write at most once a second to avoid cache-line contention
		t.used.Store(now)
	}
	return t, nil
}

// Rate limits on invalid tokens.
const (
	maxFailures     = 10      // per address per second
	maxFailureHosts = 1 << 12 // addresses tracked per second
)

// failureLimiter counts invalid tokens per address in the current second.
type failureLimiter struct {
	mu     sync.Mutex
	second int64
	from   map[string]int
}

// allow counts an unknown token from host and reports whether host is within the rate limit.
func (w *failureLimiter) allow(host string, now int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if second := now / 1000; second != w.second || w.from == nil {
		w.second, w.from = second, map[string]int{}
	}
	if _, known := w.from[host]; !known && len(w.from) == maxFailureHosts {
		return false
	}
	w.from[host]++
	return w.from[host] <= maxFailures
}
