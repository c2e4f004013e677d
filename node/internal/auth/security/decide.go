package security

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/pki"
)

// Options are the operator's settings for one start.
type Options struct {
	Key            []byte // contents of a key file
	AcceptNewKey   bool   // use Key although the cluster had another one
	Auth, NoAuth   bool
	ServerCert     bool // the API has its own TLS certificate
	ClientCerts    bool // the API requires client certificates
	InsecureListen bool

	API, Peer, Gossip string // listen addresses; empty ones are not checked
}

// Decision holds the security settings that a node runs with.
type Decision struct {
	State         // the state to save in the data directory
	Tokens   bool // the API requires a token
	Warnings []string
}

// Decide returns a node's security settings, or an error if the node must not start.
func Decide(s State, o Options) (Decision, error) {
	d := Decision{State: s}
	if o.Auth && o.NoAuth {
		return d, errors.New("--auth and --no-auth contradict each other: use one of them")
	}
	if err := d.chooseKey(o); err != nil {
		return d, err
	}
	if o.ClientCerts {
		d.Authentication = stricter(d.Authentication, api.AuthCertificate)
	}
	// Adding a key turns on token authentication, unless the cluster is known to have run without a key.
	if o.Auth || d.Keyed && (!s.Member || s.Unverified && !s.Keyed) {
		d.Authentication = api.AuthToken
	}
	d.Tokens = d.Authentication == api.AuthToken || d.Authentication == api.AuthCertificate && !o.ClientCerts
	switch {
	case d.Tokens && o.NoAuth:
		d.Tokens = false
		d.warn("--no-auth is set: the API accepts callers without a token until the next start")
	case d.Tokens && d.Authentication == api.AuthCertificate:
		d.warn("this cluster authenticates callers by certificate, but --tls-ca is not set: the API requires tokens instead")
	}
	return d, d.checkListeners(o)
}

// Join returns the security settings of a node that is admitted to a cluster with the given authentication
// mode. The node adopts that mode, unless its API would then be unprotected outside loopback.
func Join(s State, o Options, mode string) (Decision, error) {
	adopted := s
	adopted.Authentication = stricter(mode, api.AuthNone)
	if d, err := Decide(adopted, o); err == nil {
		return d, nil
	}
	s.Authentication = stricter(s.Authentication, mode)
	d, err := Decide(s, o)
	d.warn("the cluster accepts callers without a token, but this node requires one because its API is outside loopback")
	return d, err
}

func (d *Decision) warn(format string, args ...any) {
	d.Warnings = append(d.Warnings, fmt.Sprintf(format, args...))
}

// chooseKey picks either the stored cluster key or the one in o. A member prefers the stored key, because the
// operator's key file is out of date after a rotation.
func (d *Decision) chooseKey(o Options) error {
	stored, given := d.Ring, d.Ring
	if len(o.Key) > 0 {
		r, err := pki.ReadRing(o.Key)
		if err != nil {
			return fmt.Errorf("cluster key: %w", err)
		}
		given = &r
	}
	if given == nil {
		return d.withoutKey(o)
	}
	_, same := stored.Find(given.Authority())
	switch {
	case d.matches(stored) && (same || d.Member && !d.Gateway && !d.Unverified):
		if !same {
			d.warn("the cluster key given (%s) is not this cluster's current key: using %s from the data directory", given.Authority(), stored.Authority())
		}
		d.install(*stored)
	case !d.Member, d.Gateway && stored != nil:
		d.use(given)
	case d.Unverified:
		d.warn("the backup does not name its cluster key, so %s cannot be checked: if logins fail, restart with the right key", given.Authority())
		d.install(*given)
	case d.matches(given):
		if !d.Keyed {
			d.warn("this cluster was created without a key and now gets %s: this node reaches only nodes that have it too", given.Authority())
		}
		d.install(*given)
	default:
		return d.replaceKey(given, o)
	}
	return nil
}

const keyRemedy = "pass the right key with --cluster-key (a copy of a member's cluster.key works); if it is lost, pass a new one from quorate keygen and add --accept-new-key"

func (d *Decision) withoutKey(o Options) error {
	switch {
	case d.Keyed:
		return fmt.Errorf("%s is missing: %s", strings.TrimSpace("the cluster key "+d.required()), keyRemedy)
	case d.Restored && d.Authentication == api.AuthToken && !o.Auth && !o.NoAuth && !o.ClientCerts:
		return errors.New("the restored cluster has tokens, so it probably had a cluster key: pass it with --cluster-key; if it had none, start with --auth, or restore with --no-auth")
	}
	d.Restored, d.Seal = false, nil
	return nil
}

// replaceKey handles a given key that differs from the cluster's. It fails unless AcceptNewKey is set.
func (d *Decision) replaceKey(given *pki.Ring, o Options) error {
	switch {
	case slices.Contains(d.Retired, given.Authority()):
		return fmt.Errorf("wrong cluster key: %s was replaced by rotate-key, and this cluster needs %s: %s", given.Authority(), d.required(), keyRemedy)
	case !o.AcceptNewKey:
		return fmt.Errorf("wrong cluster key: got %s, but this cluster needs %s: %s", given.Authority(), d.required(), keyRemedy)
	}
	d.warn("cluster key %s replaces %s: clients must log in again, and the secrets of credentials, webhooks and remote agents must be set again", given.Authority(), d.required())
	if d.Authorities = nil; !d.Restored {
		d.Seal = nil
	}
	d.install(*given)
	return nil
}

func (s *State) required() string { return strings.Join(s.Authorities, " and ") }

// matches reports whether r has every required key.
func (s *State) matches(r *pki.Ring) bool {
	return r != nil && !slices.ContainsFunc(s.Authorities, func(a string) bool {
		_, ok := r.Find(a)
		return !ok
	})
}

// install adopts the key ring r, but keeps the recorded Seal. A restored node keeps only the keys that the
// source cluster used, so that a retired key in the same file does not become valid again.
func (s *State) install(r pki.Ring) {
	if s.Restored && len(s.Authorities) > 0 {
		var keys []pki.Key
		for _, a := range append(slices.Clone(s.Authorities), s.Pending) {
			if k, ok := r.Find(a); ok {
				keys = append(keys, k)
			}
		}
		r.Keys = keys
	}
	if s.Seal != nil {
		r.Seal = s.Seal
	}
	s.use(&r)
}

// checkListeners returns an error if an unauthenticated listener has a non-loopback address.
func (d *Decision) checkListeners(o Options) error {
	const peerRemedy = "use 127.0.0.1, or --cluster-key, or --insecure-listen on a network you trust"
	apiRemedy := "the API lets anybody in: use 127.0.0.1, or --cluster-key and --auth, or --insecure-listen on a network you trust"
	if d.Tokens {
		apiRemedy = "tokens would be sent unencrypted: use 127.0.0.1, or --cluster-key, or --tls-cert and --tls-key"
	}
	var errs []error
	check := func(name, addr string, protected bool, remedy string) {
		host, _, err := net.SplitHostPort(addr) // nothing can listen on a malformed address
		if err == nil && !protected && !o.InsecureListen && host != "localhost" && !net.ParseIP(host).IsLoopback() {
			errs = append(errs, fmt.Errorf("%s address %q is outside loopback: %s", name, addr, remedy))
		}
	}
	check("api", o.API, o.ClientCerts || d.Tokens && (d.Keyed || o.ServerCert), apiRemedy)
	check("peer", o.Peer, d.Keyed, peerRemedy)
	check("gossip", o.Gossip, d.Keyed, peerRemedy)
	return errors.Join(errs...)
}
