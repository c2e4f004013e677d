package sites

// A new link file can reach a remote device only over the link, so the old file must work until the new one is in use.
// A site therefore has one current token, and may have pending ones.
//
//   - Only the current token moves tasks. A pending one can only connect, which makes it current.
//   - That revokes the tokens before it, and keeps those after it, whose files may be on their way.
//   - A token is revoked before the record forgets it, so a request that fails in between can be repeated.

import (
	"cmp"
	"context"
	"encoding/hex"
	"net/url"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/auth/authn"
	"github.com/quorate/quorate/node/internal/problem"
)

const (
	maxPendingTokens = 8
	maxAddresses     = 32
	maxAddressBytes  = 512
)

func checkEndpoint(e *api.HubEndpoint) error {
	switch {
	case e == nil:
		return nil
	case len(e.Addresses) == 0 || len(e.Addresses) > maxAddresses:
		return problem.InvalidSite.Errorf("the endpoint has %d addresses; give 1 to %d", len(e.Addresses), maxAddresses)
	case !slices.Contains([]string{api.TrustCluster, api.TrustFile, api.TrustSystem}, e.Trust):
		return problem.InvalidSite.Errorf("the endpoint's trust is %.40q; use cluster, file or system", e.Trust)
	}
	for _, address := range e.Addresses {
		if u, err := url.Parse(address); err != nil || u.Host == "" || len(address) > maxAddressBytes {
			return problem.InvalidSite.Errorf("the address %.80q must be a URL of at most %d bytes, such as https://hub.example:7700", address, maxAddressBytes)
		}
	}
	return nil
}

// tokenIDs returns the current token and the pending ones, oldest first.
func (r *record) tokenIDs() []string {
	if r.TokenID == "" {
		return nil
	}
	return append([]string{r.TokenID}, r.Pending...)
}

// forgetDevice lets the next device that connects become the site.
func (r *record) forgetDevice() {
	if r.Identity.Generation > 0 {
		r.ReplacedGeneration = r.Identity.Generation
	}
	r.Identity = api.SiteIdentity{}
	r.Contested = false
	r.Former = nil
	r.Version = ""
}

// Replace revokes a site's tokens, and creates a new one. The next device that connects with it takes over the site's tasks.
func (s *Service) Replace(ctx context.Context, name string) (api.SiteEnrolment, error) {
	return s.CreateToken(ctx, name, api.NewSiteToken{})
}

// CreateToken creates the token of a site's next link file.
func (s *Service) CreateToken(ctx context.Context, name string, in api.NewSiteToken) (none api.SiteEnrolment, _ error) {
	if err := checkEndpoint(in.Endpoint); err != nil {
		return none, err
	}
	x, err := s.current(ctx, name)
	if err != nil {
		return none, err
	}
	if x == nil || x.Value.AtSite {
		return none, errNoSite(name)
	}
	x.Value.RequestID = ""
	x.Value.Endpoint = cmp.Or(in.Endpoint, x.Value.Endpoint)
	if !in.KeepOld {
		return s.replaceTokens(ctx, x)
	}
	if err := s.checkPendingRoom(ctx, x, ""); err != nil {
		return none, err
	}
	return s.addToken(ctx, x)
}

// checkPendingRoom returns an error unless a site can accept a token, which is empty if it does not exist yet. It drops
// the pending tokens that an administrator has revoked from x.
func (s *Service) checkPendingRoom(ctx context.Context, x *stored, token string) error {
	if slices.Contains(x.Value.tokenIDs(), authn.IDOf(token)) {
		return nil
	}
	if err := s.r.RequireFormat(ctx, ledger.Format7, "a second token for a site"); err != nil {
		return err
	}
	x.Value.Pending = slices.DeleteFunc(slices.Clone(x.Value.Pending), func(id string) bool {
		_, exists := s.tokenByID(id)
		return !exists
	})
	if len(x.Value.Pending) >= maxPendingTokens {
		return problem.InvalidSite.Errorf("site %s has %d unused link files, which is the limit", x.Name, maxPendingTokens).
			WithHint("start its link with the newest file, or run quorate token revoke for one that never reached the device: %v", x.Value.Pending)
	}
	return nil
}

func (s *Service) tokenByID(id string) (token control.Token, exists bool) {
	if prefix, err := hex.DecodeString(id); err == nil && id != "" {
		s.r.Control.View(func(c *control.Control) { token, exists = c.TokenWithPrefix(prefix) })
	}
	return token, exists
}

func (s *Service) replaceTokens(ctx context.Context, x *stored) (api.SiteEnrolment, error) {
	if err := s.revoke(ctx, x.Value.tokenIDs()...); err != nil {
		return api.SiteEnrolment{}, err
	}
	x.Value.TokenID = ""
	x.Value.Pending = nil
	if s.hasFormat7() { // until the device's first connection since the upgrade, they follow from its identity
		x.Value.KeyOrigins = x.Value.keyOrigins(x.Name)
	}
	x.Value.forgetDevice()
	return s.addToken(ctx, x)
}

func tokenRequest(ctx context.Context, x *stored) api.NewToken {
	agent := AgentOf(x.Name)
	return api.NewToken{Name: agent, Roles: []string{api.RoleAgent}, FleetID: x.Fleet, Agents: []string{agent}, By: api.CallerOf(ctx).Name}
}

func (s *Service) addToken(ctx context.Context, x *stored) (api.SiteEnrolment, error) {
	token, err := s.tokens.Create(ctx, tokenRequest(ctx, x))
	if err != nil {
		return api.SiteEnrolment{}, err
	}
	return s.storeToken(ctx, x, &token)
}

// importToken accepts the token of an existing link file, which the hub may know already.
func (s *Service) importToken(ctx context.Context, x *stored, in *api.NewSite) (api.SiteEnrolment, error) {
	token, err := s.tokens.Import(ctx, tokenRequest(ctx, x), in.Token)
	if err != nil {
		return api.SiteEnrolment{}, err
	}
	if slices.Contains(x.Value.tokenIDs(), token.ID) {
		return api.SiteEnrolment{Name: x.Name, Token: token.Token}, nil
	}
	x.Value.Endpoint = cmp.Or(in.Endpoint, x.Value.Endpoint)
	return s.storeToken(ctx, x, &token)
}

// storeToken writes a site's record with a further token, which is pending unless it is the only one.
func (s *Service) storeToken(ctx context.Context, x *stored, token *api.Token) (api.SiteEnrolment, error) {
	if x.Value.TokenID == "" {
		x.Value.TokenID = token.ID
	} else {
		x.Value.Pending = append(x.Value.Pending, token.ID)
	}
	if err := s.put(ctx, x); err != nil {
		_ = s.revoke(ctx, token.ID) // no link can use it without the record
		return api.SiteEnrolment{}, errConcurrent(err)
	}
	return api.SiteEnrolment{Name: x.Name, Token: token.Token}, nil
}

// promoteToken returns a site's record with the caller's token as the current one, if that is pending, and the tokens that
// it supersedes. x and device may be nil.
func promoteToken(ctx context.Context, x *stored, device *api.SiteIdentity) (_ *stored, superseded []string) {
	if x == nil || device == nil {
		return x, nil
	}
	i := slices.Index(x.Value.Pending, api.CallerOf(ctx).Token)
	if i < 0 {
		return x, nil
	}
	next := *x
	next.Value.TokenID = x.Value.Pending[i]
	next.Value.Pending = x.Value.Pending[i+1:]
	next.Value.forgetDevice()
	switch { // the same device may still be restored from its older backups
	case device.ClusterID == x.Value.Identity.ClusterID:
		next.Value.Former = x.Value.Former
	case isRestored(&x.Value, device):
		next.Value.Former = x.Value.formerAfterRestore()
	}
	return &next, x.Value.tokenIDs()[:i+1]
}

func (s *Service) revoke(ctx context.Context, ids ...string) error {
	for _, id := range ids {
		if err := s.tokens.Revoke(ctx, id); err != nil && !isMissing(err) {
			return err
		}
	}
	return nil
}

// rotationsSince returns the number of cluster key rotations since a token was created.
func (s *Service) rotationsSince(tokenID string) (count int) {
	token, exists := s.tokenByID(tokenID)
	s.r.Control.View(func(c *control.Control) {
		for _, rotation := range c.Rekeys() {
			if exists && rotation.Millis > token.Millis {
				count++
			}
		}
	})
	return count
}
