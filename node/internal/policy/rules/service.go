package rules

import (
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/policy"
)

// Rules decides whether a task is allowed, at which guarantee level and with how many approvals.
type Rules struct {
	*route.Router
	Fleets *fleet.Service
	packs  packCache
	policy policy.Func
	auto   policy.Func // the part of the policy that applies the auto-approval patterns
	// RequiresApproval reports whether the fleet requires human approval of an action that the agent
	// declares.
	RequiresApproval func(fleet, capability, agent string) bool
	// CheckCertificate returns an error if the agent lacks a certificate that the fleet requires for the
	// capability.
	CheckCertificate func(fleet, capability, agent string) *api.Error
	// IsTestFleet reports whether a fleet is a test fleet for a single agent. Such a fleet does no
	// production work.
	IsTestFleet func(fleet string) bool
}

// New returns a Rules that applies the embedding program's policy (own, which may be nil), the auto-approval
// patterns (approved) and the fleets' rule packs.
func New(r *route.Router, fleets *fleet.Service, own policy.Func, approved []string) *Rules {
	n := &Rules{Router: r, Fleets: fleets, policy: autoApprove(approved), auto: autoApprove(approved), IsTestFleet: func(string) bool { return false }}
	if own != nil {
		auto := n.policy
		n.policy = func(in policy.Intent) policy.Ruling {
			r := strictestRuling(own, in)
			if a := auto(in); a.Approve && !r.Refuse && !r.Approve && r.Approvers == 0 {
				r.Approve, r.Rule, r.Pack = true, a.Rule, a.Pack
			}
			return r
		}
	}
	r.ReevaluateRules = n.Revalidate
	n.registerHandlers()
	return n
}
