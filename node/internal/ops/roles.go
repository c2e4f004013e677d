package ops

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Scope is the permission that an operation requires.
type Scope string

// Scopes.
const (
	View    Scope = "look"    // read cluster state
	Submit  Scope = "submit"  // submit and cancel tasks
	Work    Scope = "work"    // perform tasks as an agent
	Approve Scope = "approve" // approve, reject and resolve tasks
	Receive Scope = "receive" // mark messages as read
	Audit   Scope = "audit"   // read audit records and proofs
	Operate Scope = "operate" // manage nodes, rules, retention and tokens; take backups
	Join    Scope = "join"    // join the cluster as a node
)

// Authenticator authenticates and authorizes requests. The returned context is cancelled when the caller
// loses access. Call the returned function leave when the request finishes.
type Authenticator interface {
	Enter(r *http.Request, o *Operation) (ctx context.Context, leave func(), err error)
}

// roles lists the scopes of each role. Roles are additive.
var roles = []struct {
	name string
	may  []Scope
}{
	{api.RoleViewer, []Scope{View}},
	{api.RoleSubmitter, []Scope{View, Submit, Receive}},
	{api.RoleAgent, []Scope{View, Submit, Work, Receive}},
	{api.RoleApprover, []Scope{View, Approve, Receive}},
	{api.RoleAuditor, []Scope{View, Audit}},
	{RoleNode, []Scope{Join}},
	{api.RoleAdmin, []Scope{View, Submit, Work, Approve, Receive, Audit, Operate, Join}},
}

// RoleNode is the role of a joining node before it has the cluster key. Ordinary tokens cannot be given this
// role.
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
	switch {
	case !HasScope(c, o.Scope):
		return problem.RoleMissing.Errorf("%s may not %s", c.Name, strings.ReplaceAll(o.Name, "_", " ")).WithHint("use a token with one of these roles: %s", strings.Join(RolesOf(o), ", "))
	case c.Fleet != "" && !o.Bound:
		return problem.FleetNotYours(c.Fleet, "all fleets")
	}
	return nil
}

// Permit is like [Authorize], but also allows an unrestricted caller that has no token. The server lets such
// a caller in only if authentication is off or the caller uses the admin socket.
func Permit(c *api.Caller, o *Operation) error {
	if Unrestricted(c) {
		return nil
	}
	return Authorize(c, o)
}

// Unrestricted reports whether a caller has no token and no fleet, and so needs no role.
func Unrestricted(c *api.Caller) bool { return c.Known != api.KnownToken && c.Fleet == "" }

// HasScope reports whether one of the caller's roles has the scope.
func HasScope(c *api.Caller, s Scope) bool {
	for _, r := range roles {
		if slices.Contains(c.Roles, r.name) && slices.Contains(r.may, s) {
			return true
		}
	}
	return false
}

// RolesOf returns the roles that allow the operation o. Any one of them is sufficient.
func RolesOf(o *Operation) (names []string) {
	for _, r := range roles {
		if slices.Contains(r.may, o.Scope) {
			names = append(names, r.name)
		}
	}
	return names
}

// Permit returns an error unless the caller's roles allow all of the named operations.
func (t *Table) Permit(ctx context.Context, names ...string) error {
	c := api.CallerOf(ctx)
	for _, name := range names {
		if err := Permit(&c, t.Named(name)); err != nil {
			return Denied(ctx, name, err)
		}
	}
	return nil
}
