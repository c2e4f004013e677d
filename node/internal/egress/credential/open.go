package credential

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Parsed is a credential with its parsed rules and prices and its cached secret.
type Parsed struct {
	*control.Credential
	FleetManaged bool
	Pricing      *metering.Prices

	rules     []rule
	redirects []*url.URL             // origin patterns
	secret    atomic.Pointer[string] // nil until first decrypted
	recalled  atomic.Int64           // second of the last search by RecallCharged
}

func newOpen(x *control.Credential, fleetManaged bool) *Parsed {
	o := &Parsed{Credential: x, FleetManaged: fleetManaged, Pricing: pricingOf(x)}
	for _, a := range x.Allow {
		if r, ok := parseRule(a); ok { // the rule was validated when it was stored
			o.rules = append(o.rules, r)
		} else if u, ok := parseRedirect(a); ok {
			o.redirects = append(o.redirects, u)
		}
	}
	return o
}

// Known looks up a credential in the local replica without waiting for it to catch up.
func (n *Credentials) Known(name string) (x *Parsed, ok bool) {
	x, ok = (*n.all.Load())[name]
	return x, ok
}

// MCPNames returns the sorted names of the credentials for MCP servers.
func (n *Credentials) MCPNames() (names []string) {
	for name, x := range *n.all.Load() {
		if x.IsMCP() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Allows reports whether the credential's rules permit a call. parts are the decoded path segments.
func (o *Parsed) Allows(method string, parts []string) bool {
	return slices.ContainsFunc(o.rules, func(r rule) bool { return r.allows(method, parts) })
}

// Find looks up a credential. On a miss it waits briefly for the local replica to catch up, because
// the credential may have just been created through another node.
func (n *Credentials) Find(ctx context.Context, name string) (*Parsed, error) {
	if x := (*n.all.Load())[name]; x != nil {
		return x, nil
	}
	ctx, cancel := n.WithPeerTimeout(ctx, catchUp)
	defer cancel()
	err := n.WaitCaughtUp(ctx, spec.ControlShard)
	if x := (*n.all.Load())[name]; x != nil {
		return x, nil
	}
	if err != nil {
		return nil, problem.NotThereYet.Errorf("this node does not know credential %.64q, and cannot reach the control shard's leader to check whether it is new", name)
	}
	return nil, problem.NoCredential(name)
}

// catchUp is how long Find waits for the local replica.
const catchUp = time.Second

// Use returns the authentication header to send to the origin, and the plaintext secret.
func (n *Credentials) Use(x *Parsed) (name, value, secret string, err error) {
	if secret, err = n.secret(x); err != nil {
		return "", "", "", err
	}
	name, value, _ = strings.Cut(x.Header, ": ")
	return name, strings.Replace(value, api.SecretMark, secret, 1), secret, nil
}

// secret decrypts and caches x's secret. Decryption is lazy because a node may receive a key after
// the secrets encrypted with it.
func (n *Credentials) secret(x *Parsed) (string, error) {
	if s := x.secret.Load(); s != nil {
		return *s, nil
	}
	if n.ring == nil {
		return "", problem.NoKeyForSecrets()
	}
	r := n.ring.Now()
	key, ok := r.Find(x.Key)
	if !ok {
		return "", problem.CredentialUndecryptable(x.Name)
	}
	b, err := key.Open(x.Sealed, purpose(x.Credential))
	if err != nil {
		return "", problem.CredentialUndecryptable(x.Name)
	}
	s := string(b)
	x.secret.Store(&s)
	return s, nil
}
