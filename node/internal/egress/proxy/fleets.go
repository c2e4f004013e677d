package proxy

import (
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/credential"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// checkFleet rejects a token that can never use a credential because of its fleet. It runs before
// any check whose error describes the credential.
func (n *Proxy) checkFleet(c *api.Caller, x *credential.Parsed) error {
	switch {
	case x.Fleet == "" || c.Sees(x.Fleet) || c.Fleet != "" && n.fleets.Serves(c.Fleet, x.Fleet):
		return nil
	case c.Fleet != "":
		return problem.FleetNotYours(c.Fleet, "another fleet's credential")
	}
	return problem.CredentialNotYours.Errorf("%s may not use credential %s", c.Name, x.Name).WithHint("it belongs to a closed fleet; use an agent token of that fleet")
}

// tenancy is the part of a caller's identity that limits the agents and tasks that its calls may be
// attributed to.
type tenancy struct {
	Own    string   `json:"own,omitempty"`    // the token's fleet
	Hidden []string `json:"hidden,omitempty"` // fleets that are closed to the token
}

func tenancyOf(c *api.Caller) tenancy { return tenancy{c.Fleet, c.Hidden()} }

// runs reports whether the caller may make calls as an agent with the given home.
func (t tenancy) runs(home ops.Home) bool {
	if t.Own != "" {
		return home.Fleet == t.Own
	}
	return !home.Dedicated || !slices.Contains(t.Hidden, home.Fleet)
}

// mayCharge reports whether the caller may make calls for a task that an agent holds.
func (n *Proxy) mayCharge(t tenancy, agent, taskFleet string) bool {
	home := n.fleets.LocalHome(agent)
	if t.Own == "" {
		return t.runs(home) && !slices.Contains(t.Hidden, taskFleet)
	}
	return t.runs(home) && (taskFleet == t.Own || home.Dedicated && n.fleets.Serves(t.Own, taskFleet))
}
