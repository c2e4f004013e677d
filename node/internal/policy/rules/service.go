package rules

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/policy"
)

// Rules decides whether a task is allowed, at which guarantee level and with how many approvals.
type Rules struct {
	*route.Router
	Fleets   *fleet.Service
	packs    packCache
	policy   policy.Func              // the embedding program's; may be nil
	flagged  []string                 // this node's auto-approval patterns
	bindings atomic.Pointer[bindings] // nil if no pack applies to any fleet
	barred   barred

	// Requirements returns the certificate that a fleet requires for a capability, and the trust tier that
	// it requires for unapproved tasks.
	Requirements func(fleet, capability string) (certificate ledger.Tier, trust string)
	// GateControls returns the verdicts of a task's quality gates.
	GateControls func(*ledger.Task) []api.Control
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
	n := &Rules{Router: r, Fleets: fleets, policy: own, IsTestFleet: func(string) bool { return false }}
	n.flagged = slices.DeleteFunc(slices.Clone(approved), func(p string) bool { return CheckAutoApprove(p) != nil })
	n.barred.until = map[ledger.TaskID]map[string]int64{}
	fleets.Checks = append(fleets.Checks, n.checkFleet)
	fleets.Watch(n.reloadBindings)
	r.Control.Watch(ledger.TablePacks, n.reloadBindings)
	r.Control.Watch(ledger.TableBindings, n.reloadBindings)
	route.Handle(r, route.MethodPacks, n.packsHere)
	route.Handle(r, route.MethodAutoApprove, n.flaggedHere)
	route.Handle(r, route.MethodBarAgent, n.barHere)
	route.HandleFull(r, route.MethodEvaluatePacks, n.evaluateHere)
	return n
}

// Admit returns an error if the cluster requires fleets to be declared and this one is not. The
// temporary fleet of an agent test needs no record, but accepts tasks only during the test.
func (n *Rules) Admit(ctx context.Context, name string) *api.Error {
	if fleet.ForAgentTest(name) && !n.IsTestFleet(name) {
		return problem.Invalid("the fleet name " + name + " is reserved for an agent test, and none is running there").WithHint("use another fleet")
	}
	if e := n.Fleets.Admit(ctx, name); e != nil && !n.IsTestFleet(name) {
		return e
	}
	return nil
}

// FleetOfAgent returns the fleet of a registered agent, as read from the local control replica.
func (n *Rules) FleetOfAgent(agent string) (fleet string, known bool) {
	n.Control.View(func(c *ledger.Control) {
		if a, ok := c.Agent(agent); ok {
			fleet, known = n.Fleets.HomeOf(&a).Fleet, true
		}
	})
	return fleet, known
}
