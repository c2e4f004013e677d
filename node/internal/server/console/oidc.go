package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// OIDC configures single sign-on with OpenID Connect. A user who signs in gets an ordinary
// expiring API token.
type OIDC struct {
	Issuer string // the provider's URL
	Client string // OIDC client ID
	Secret string // file with the client secret, read at each sign-in; empty for a public client
	// Groups maps groups to roles as GROUP=ROLE[+ROLE...][@FLEET], where @FLEET limits the roles to
	// one fleet. The group "*" matches every user.
	Groups      []string
	GroupsClaim string // name or dotted path; default "groups"
	NameClaim   string // name or dotted path; default: the verified email, or else the subject

	grants     []grant
	mu         sync.Mutex
	discovered *oidc.Provider // nil until discovery succeeds
}

// grant holds a group's roles and fleet.
type grant struct {
	group, fleet string
	roles        []string
}

const (
	oidcSessionTTL     = 12 * time.Hour   // lifetime of a session
	oidcLoginTimeout   = 10 * time.Minute // time allowed for signing in at the provider
	oidcRequestTimeout = 10 * time.Second // timeout of requests to the provider
	maxBackBytes       = 2 << 10          // limit on the return URL; a cookie holds 4 KiB
	loginCookiePrefix  = "quorate_asked_" // followed by the start of the OAuth state, so that browser tabs do not collide
	oidcPath           = Prefix + "signin/"
)

// Check validates and parses the configuration.
func (c *OIDC) Check() error {
	u, err := url.Parse(c.Issuer)
	if err != nil || u.Host == "" || u.Scheme != "https" && (u.Scheme != "http" || !loopback(u.Hostname())) {
		return fmt.Errorf("issuer %q: want an https:// URL", c.Issuer)
	}
	if c.Client == "" || len(c.Groups) == 0 {
		return fmt.Errorf("issuer %s: a client ID and at least one GROUP=ROLE mapping are required", c.Issuer)
	}
	c.grants = nil
	for _, text := range c.Groups {
		at := strings.LastIndexByte(text, '=')
		if at < 1 {
			return fmt.Errorf("group %q: want GROUP=ROLE, or GROUP=ROLE+ROLE@FLEET", text)
		}
		roles, fleet, _ := strings.Cut(text[at+1:], "@")
		g := grant{group: text[:at], fleet: fleet, roles: strings.Split(roles, "+")}
		for _, r := range g.roles {
			if !slices.Contains(ops.Roles(), r) || r == api.RoleAgent {
				return fmt.Errorf("group %q: role %q: want viewer, submitter, approver, auditor or admin", g.group, r)
			}
		}
		c.grants = append(c.grants, g)
	}
	return nil
}

func loopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// access returns the fleets that a user in the given groups can sign in to, and the roles in each. The fleet ""
// stands for all fleets. Only the first matching grant can offer it, so an earlier grant confines its group.
func (c *OIDC) access(groups []string) (fleets []string, roles map[string][]string) {
	roles = map[string][]string{}
	for _, g := range c.grants {
		if g.group != "*" && !slices.Contains(groups, g.group) {
			continue
		}
		if fleets == nil || g.fleet != "" && roles[g.fleet] == nil {
			fleets = append(fleets, g.fleet)
		}
		roles[g.fleet] = append(roles[g.fleet], g.roles...)
	}
	for _, fleet := range fleets {
		all := slices.Concat(roles[fleet], roles[""])
		slices.Sort(all)
		roles[fleet] = slices.Compact(all)
	}
	return fleets, roles
}

// Exposing returns the mappings that let outsiders read one of the closed fleets. A named group of admins or
// auditors is meant to. [OIDC.Check] must have succeeded.
func (c *OIDC) Exposing(closed []string) (mappings []string) {
	for i, g := range c.grants {
		reads := g.fleet == "" && len(closed) > 0 || slices.Contains(closed, g.fleet)
		entitled := g.fleet != "" || slices.Contains(g.roles, api.RoleAdmin) || slices.Contains(g.roles, api.RoleAuditor)
		if reads && (g.group == "*" || !entitled) {
			mappings = append(mappings, c.Groups[i])
		}
	}
	return mappings
}

// Host returns the provider's host name.
func (c *OIDC) Host() string {
	_, rest, _ := strings.Cut(c.Issuer, "://")
	host, _, _ := strings.Cut(rest, "/")
	return host
}

// provider returns the provider's discovery metadata, which it caches.
func (c *OIDC) provider(ctx context.Context) (*oidc.Provider, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.discovered == nil {
		p, err := oidc.NewProvider(ctx, c.Issuer)
		if err != nil {
			return nil, problem.IssuerUnavailable(c.Host(), err)
		}
		c.discovered = p
	}
	return c.discovered, nil
}

// client returns the OAuth2 configuration for a request. The redirect URL uses the request's host;
// the provider rejects redirect URLs that are not registered.
func (c *OIDC) client(p *oidc.Provider, r *http.Request) (*oauth2.Config, error) {
	scheme := "http"
	if byTLS(r) {
		scheme = "https"
	}
	out := &oauth2.Config{ClientID: c.Client, Endpoint: p.Endpoint(), RedirectURL: scheme + "://" + cmp.Or(r.Header.Get("X-Forwarded-Host"), r.Host) + oidcPath + "back",
		Scopes: []string{oidc.ScopeOpenID, "email", "profile"}}
	var known struct {
		Scopes []string `json:"scopes_supported"`
	}
	if p.Claims(&known) == nil && slices.Contains(known.Scopes, "groups") {
		out.Scopes = append(out.Scopes, "groups") // other providers reject this scope but still return groups
	}
	if c.Secret != "" {
		b, err := os.ReadFile(c.Secret)
		if err != nil {
			return nil, problem.IssuerUnavailable(c.Host(), err)
		}
		out.ClientSecret = strings.TrimSpace(string(b))
	}
	return out, nil
}

// loginState is stored in a cookie while the user is at the provider. A callback without it is rejected.
type loginState struct {
	State, Nonce, Verifier, Back string
	Fleet                        *string // nil until the user chooses
	CLI                          bool    // show the token for quorate login instead of setting the cookie
}

// oidcLogin redirects the browser to the provider.
func (s *server) oidcLogin(w http.ResponseWriter, r *http.Request) {
	back := safe(r.URL.Query().Get("back"))
	ctx, cancel := context.WithTimeout(r.Context(), oidcRequestTimeout)
	defer cancel()
	p, err := s.cfg.Company.provider(ctx)
	if err != nil {
		s.notSignedIn(w, back, err)
		return
	}
	conf, err := s.cfg.Company.client(p, r)
	if err != nil {
		s.notSignedIn(w, back, err)
		return
	}
	if len(back) > maxBackBytes {
		back = Prefix
	}
	a := loginState{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier(), Back: back}
	a.CLI = r.URL.Query().Has("cli")
	if q := r.URL.Query(); q.Has("fleet") {
		a.Fleet = new(q.Get("fleet"))
	}
	b, _ := json.Marshal(a) // strings always marshal
	setLoginCookie(w, r, a.State, base64.RawURLEncoding.EncodeToString(b), int(oidcLoginTimeout/time.Second))
	http.Redirect(w, r, conf.AuthCodeURL(a.State, oidc.Nonce(a.Nonce), oauth2.S256ChallengeOption(a.Verifier)), http.StatusSeeOther)
}

func setLoginCookie(w http.ResponseWriter, r *http.Request, state, value string, seconds int) {
	http.SetCookie(w, &http.Cookie{Name: loginCookiePrefix + state[:min(len(state), 8)], Value: value, Path: oidcPath, HttpOnly: true, Secure: byTLS(r),
		SameSite: http.SameSiteLaxMode, MaxAge: seconds}) // Lax, so that the provider's redirect carries it
}

// oidcCallback handles the provider's callback and signs the user in.
func (s *server) oidcCallback(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	state := q.Get("state")
	var a loginState
	if c, err := r.Cookie(loginCookiePrefix + state[:min(len(state), 8)]); err == nil {
		b, _ := base64.RawURLEncoding.DecodeString(c.Value)
		_ = json.Unmarshal(b, &a) // on failure, the state check below rejects it
		setLoginCookie(w, r, state, "", -1)
	}
	back := safe(a.Back)
	if state == "" || subtle.ConstantTimeCompare([]byte(a.State), []byte(state)) != 1 {
		s.notSignedIn(w, back, problem.SignInNotAsked.Errorf("this browser has no pending sign-in, or the sign-in expired"))
		return
	}
	if why := q.Get("error"); why != "" {
		s.notSignedIn(w, back, problem.IssuerRefused(s.cfg.Company.Host(), cut(why+" "+q.Get("error_description"), 200)))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), oidcRequestTimeout)
	defer cancel()
	who, err := s.oidcUser(ctx, r, &a, q.Get("code"))
	if err == nil {
		err = s.startSession(w, r.WithContext(ctx), &a, who)
	}
	if err != nil {
		s.notSignedIn(w, back, err)
	}
}

// startSession creates an API token for the user. A user with several fleets first gets links that repeat the sign-in
// for one of them, so the node keeps no state in between.
func (s *server) startSession(w http.ResponseWriter, r *http.Request, a *loginState, who user) error {
	fleets, roles := s.cfg.Company.access(who.groups)
	body := signIn{Back: safe(a.Back), CLI: a.CLI}
	switch {
	case len(fleets) == 0 && who.groups == nil:
		return problem.NoGroup.Errorf("the provider sent no groups for %s; check its settings and --oidc-groups-claim", who.name)
	case len(fleets) == 0:
		return problem.NoGroup.Errorf("%s is not in any group that has access to this cluster", who.name)
	case a.Fleet == nil && len(fleets) > 1:
		body.Fleets = fleets
		s.write(w, &page{Name: "signin", Title: "Choose a fleet", Body: body})
		return nil
	case a.Fleet == nil:
		a.Fleet = &fleets[0]
	case !slices.Contains(fleets, *a.Fleet):
		return problem.NoGroup.Errorf("%s is not in any group that has access to fleet %.80q", who.name, *a.Fleet)
	}
	// A token counts as its creator, so a client certificate on this request must not become one.
	ctx := api.WithCaller(r.Context(), api.Caller{})
	made, err := authn.CreateOp.Unchecked(ctx, s.table, api.NewToken{Name: who.name, Roles: roles[*a.Fleet], FleetID: *a.Fleet,
		TTLSeconds: int64(oidcSessionTTL / time.Second), By: s.cfg.Company.Host()})
	if err != nil {
		return err
	}
	if a.CLI {
		body.Token = made.Token
		s.write(w, &page{Name: "signin", Title: "Your token", Body: body})
		return nil
	}
	setTokenCookie(w, r, made.Token, oidcSessionTTL)
	http.Redirect(w, r, body.Back, http.StatusSeeOther)
	return nil
}

// oidcUser exchanges an authorization code, verifies the ID token, and returns the user.
func (s *server) oidcUser(ctx context.Context, r *http.Request, a *loginState, code string) (user, error) {
	c := s.cfg.Company
	p, err := c.provider(ctx)
	if err != nil {
		return user{}, err
	}
	conf, err := c.client(p, r)
	if err != nil {
		return user{}, err
	}
	t, err := conf.Exchange(ctx, code, oauth2.VerifierOption(a.Verifier))
	if err != nil {
		return user{}, problem.IssuerRefused(c.Host(), cut(err.Error(), 300))
	}
	text, _ := t.Extra("id_token").(string)
	id, err := p.Verifier(&oidc.Config{ClientID: c.Client}).Verify(ctx, text)
	if err == nil && subtle.ConstantTimeCompare([]byte(id.Nonce), []byte(a.Nonce)) != 1 {
		err = fmt.Errorf("the ID token's nonce belongs to another sign-in")
	}
	var who user
	if err == nil {
		who, err = s.readClaims(ctx, p, id, t)
	}
	if err != nil {
		return user{}, problem.IssuerRefused(c.Host(), cut(err.Error(), 300))
	}
	return who, nil
}

// notSignedIn shows the sign-in page with an error.
func (s *server) notSignedIn(w http.ResponseWriter, back string, err error) {
	e := problem.From(err)
	s.write(w, &page{Name: "signin", Title: "Sign in", Body: signIn{Back: back, Problem: e, Company: s.cfg.Company}, Status: e.Status})
}
