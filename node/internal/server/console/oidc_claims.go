package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

// user is a person whom the provider has authenticated.
type user struct {
	name   string
	groups []string // nil if the claim is missing
}

// readClaims reads the user from a verified ID token, and any missing claim from the userinfo endpoint. If that
// request fails, so does the sign-in: the user could otherwise get another name or fleet.
func (s *server) readClaims(ctx context.Context, p *oidc.Provider, id *oidc.IDToken, t *oauth2.Token) (who user, err error) {
	var claims, more map[string]any
	if err := id.Claims(&claims); err != nil {
		return who, err
	}
	missing := s.cfg.Company.fill(&who, claims)
	if len(missing) > 0 && p.UserInfoEndpoint() != "" {
		info, err := p.UserInfo(ctx, oauth2.StaticTokenSource(t))
		if err == nil {
			err = info.Claims(&more)
		}
		if err != nil {
			return who, fmt.Errorf("the ID token lacks %s, and the userinfo request failed: %w", strings.Join(missing, " and "), err)
		}
		if info.Subject != id.Subject {
			return who, errors.New("userinfo and the ID token have different subjects")
		}
		missing = s.cfg.Company.fill(&who, more)
	}
	if len(missing) > 0 {
		s.cfg.Logger.Warn("single sign-on: a claim is missing; check the provider, --oidc-groups-claim and --oidc-name-claim",
			"layer", "L2", "subject", id.Subject, "missing", strings.Join(missing, ", "))
	}
	who.name = cmp.Or(who.name, id.Subject)
	return who, nil
}

// fill sets the user's empty fields from claims, and returns the claims that are still needed.
func (c *OIDC) fill(who *user, claims map[string]any) (missing []string) {
	verified := fmt.Sprint(claims["email_verified"]) == "true" // an unverified email could be anyone's
	if who.name == "" && (verified || c.NameClaim != "") {
		who.name, _ = claimAt(claims, cmp.Or(c.NameClaim, "email")).(string)
	}
	if who.name == "" {
		missing = append(missing, cmp.Or(c.NameClaim, "a verified email"))
	}
	path := cmp.Or(c.GroupsClaim, "groups")
	if who.groups == nil {
		who.groups = groupNames(claimAt(claims, path))
	}
	if who.groups == nil && slices.ContainsFunc(c.grants, func(g grant) bool { return g.group != "*" }) {
		missing = append(missing, path)
	}
	return missing
}

// claimAt returns the claim at a dotted path, or nil. Names may contain dots themselves, as URLs do.
func claimAt(claims map[string]any, path string) any {
	value := claims[path]
	for i, c := range path {
		if inner, ok := claims[path[:i]].(map[string]any); ok && c == '.' && value == nil {
			value = claimAt(inner, path[i+1:])
		}
	}
	return value
}

// groupNames returns the names in a string or a list of strings, and nil for any other claim.
func groupNames(claim any) []string {
	if name, ok := claim.(string); ok {
		return []string{name} // not split, because names may contain commas and spaces
	}
	list, ok := claim.([]any)
	names := make([]string, len(list))
	for i := 0; ok && i < len(list); i++ {
		names[i], ok = list[i].(string)
	}
	if !ok {
		return nil
	}
	return names
}
