package ops

import (
	"context"
	"net/http"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Authenticator authenticates and authorizes requests. The returned context is cancelled when the caller
// loses access. Call leave when the request finishes.
type Authenticator interface {
	Enter(r *http.Request, o *Operation) (ctx context.Context, leave func(), err error)
}

// roles lists the scopes of each role. Roles are additive.
var roles = []struct {
	name string
	may  []Scope
}{
	{api.RoleViewer, []Scope{Look}},
	{api.RoleSubmitter, []Scope{Look, Submit}},
	{api.RoleAgent, []Scope{Look, Submit, Work}},
	{api.RoleApprover, []Scope{Look, Approve}},
	{api.RoleAuditor, []Scope{Look, Audit}},
	{RoleNode, []Scope{Join}},
	{api.RoleAdmin, []Scope{Look, Submit, Work, Approve, Audit, Operate, Join}},
}

// RoleNode is the role of a joining node before it has the cluster key. It cannot be granted to
// other tokens.
const RoleNode = "node"

// Roles returns the names of the roles that can be granted to tokens.
func Roles() (names []string) {
	for _, r := range roles {
		if r.name != RoleNode {
			names = append(names, r.name)
		}
	}
	return names
}

// Authorize returns an error unless the caller's roles and fleet restriction allow o. Access is denied by
// default.
func Authorize(c *api.Caller, o *Operation) error {
	able := RolesOf(o)
	if slices.ContainsFunc(able, func(r string) bool { return slices.Contains(c.Roles, r) }) {
		return checkFleetScope(c, o)
	}
	return problem.RoleMissing(c.Name, o.Name, able)
}

// RolesOf returns the roles that allow o. Any one of them is sufficient.
func RolesOf(o *Operation) (names []string) {
	for _, r := range roles {
		if slices.Contains(r.may, o.Scope) {
			names = append(names, r.name)
		}
	}
	return names
}

// checkFleetScope rejects a cluster-wide operation from a caller restricted to one fleet.
func checkFleetScope(c *api.Caller, o *Operation) error {
	if c.Fleet == "" || o.Bound {
		return nil
	}
	return problem.FleetNotYours(c.Fleet, "all fleets")
}
