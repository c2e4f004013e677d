package fleet

import (
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// IsShared reports whether a token with the given roles and fleet is for agents that serve all open fleets.
func IsShared(roles []string, fleet string) bool {
	return fleet == "" && slices.Contains(roles, api.RoleAgent) && !slices.Contains(roles, api.RoleAdmin)
}

// SeesPurged reports whether a caller may read the audit records and costs of purged fleets. Only callers that no
// fleet can exclude may: the others have access to a fleet as it is now, not to its name.
func SeesPurged(c *api.Caller) bool { return c.Fleet == "" && !IsShared(c.Roles, c.Fleet) }

// HiddenPurge returns the purge of a name whose records and calls a caller may not read, or nil.
func HiddenPurge(r *route.Router, c *api.Caller, name string) (p *control.PurgedFleet) {
	if name != "" && !SeesPurged(c) {
		r.Control.View(func(control *control.Control) { p = control.PurgedFleet(name) })
	}
	return p
}
