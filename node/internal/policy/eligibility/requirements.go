package eligibility

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/sched"
)

// requirements holds the requirements that fleets place on agents. A nil value is valid and has no
// requirements.
//
// A class guard holds the trust tier in its lowest two bits and the certificate tier above them.
// The tasks of a fleet restricted to one agent use a class specific to that agent.
type requirements struct {
	trust   map[string]uint8 // 1-based index into guards, by fleet
	results map[string]int   // minimum evidence, by fleet
	proofs  []proofRule      // the distinct settings with a minimum evidence
	fleets  map[string]*control.Demands
	alone   map[string]bool // set of agents to which some fleet is restricted
	guards  []uint8         // nonzero guards that tasks can have
	until   int64           // earliest expiry of a requirement, in ledger time; 0: none

	minScores  map[string][]uint32 // required scores, by eval set
	blueprints map[string]bool     // set of verified blueprints; nil unless a fleet requires one
}

// DemandsAt returns the requirements in effect at now.
func DemandsAt(c *control.Control, now int64) []control.Demands {
	return slices.DeleteFunc(c.Demands(), func(x control.Demands) bool { return x.EndMillis != 0 && x.EndMillis <= now })
}

const onlyGuard = 1 << 4 // greater than the guards of all requirements

// onlyClass returns the class of tasks restricted to one agent. The name contains a slash, which cannot occur
// in an agent ID.
func onlyClass(agent string) string { return sched.Guarded(onlyGuard, "only:/"+agent) }

// ForOneAgent reports whether a class holds the tasks of a fleet that is restricted to one agent.
func ForOneAgent(class string) bool { return class[0] == onlyGuard }

func guardOf(trust uint8, tier control.Tier) uint8 { return trust | uint8(tier)<<2 }

func guardParts(guard uint8) (trust uint8, tier control.Tier) {
	return guard & 3, control.Tier(guard >> 2)
}

// requirementsOf returns the fleet requirements in effect at now, or nil if there are none.
func requirementsOf(c *control.Control, now int64) *requirements {
	autonomies, demands := c.Autonomies(), DemandsAt(c, now)
	if len(autonomies)+len(demands) == 0 {
		return nil
	}
	of := &requirements{trust: map[string]uint8{}, results: map[string]int{}, fleets: map[string]*control.Demands{}, alone: map[string]bool{}}
	tiers := map[control.Tier]bool{control.TierNone: true}
	for _, x := range autonomies {
		of.trust[x.Fleet] = 1
		for i, g := range guards {
			if float64(x.Score) >= g.score*thousand {
				of.trust[x.Fleet] = uint8(i + 1)
			}
		}
		of.addProofRule(&x)
	}
	for i := range demands {
		x := &demands[i]
		of.fleets[x.Fleet] = x
		of.index(c, x)
		if x.EndMillis != 0 && (of.until == 0 || x.EndMillis < of.until) {
			of.until = x.EndMillis
		}
		if x.Only != "" {
			of.alone[x.Only] = true
		}
		for _, d := range x.List {
			tiers[d.Tier] = true
		}
	}
	for trust := range uint8(len(guards) + 1) {
		if trust != 0 && !slices.Contains(slices.Collect(maps.Values(of.trust)), trust) {
			continue
		}
		for tier := range tiers {
			if g := guardOf(trust, tier); g != 0 {
				of.guards = append(of.guards, g)
			}
		}
	}
	return of
}

// trustOf returns the trust guard of a fleet's unapproved tasks, or 0.
func (a *requirements) trustOf(fleet string) uint8 {
	if a == nil {
		return 0
	}
	if g, ok := a.trust[fleet]; ok {
		return g
	}
	return a.trust[control.EveryFleet]
}

// onlyOf returns the agent that a fleet is restricted to, or "".
func (a *requirements) onlyOf(fleet string) string {
	if a == nil || a.fleets[fleet] == nil {
		return ""
	}
	return a.fleets[fleet].Only
}

// Needs returns the highest certificate tier that a fleet requires for a capability, or TierNone.
func (n *Service) Needs(fleet, capability string) control.Tier {
	return n.autonomy.of.Load().required(fleet, capability).tier
}

// Excludes returns why an agent may not take a task, even an approved one, or "" if the agent may take it. In
// a fleet restricted to one agent, an agent named after the fleet may also receive handoffs.
func (n *Service) Excludes(fleet, capability, agent string) string {
	if !n.Serves(n.fleets.PoolOf(agent), fleet) {
		return "does not serve fleet " + fleet
	}
	if only := n.autonomy.of.Load().onlyOf(fleet); only != "" && only != agent && agent != fleet {
		return "is excluded: fleet " + fleet + " is restricted to agent " + only
	}
	if what, remedy := n.lacks(fleet, capability, agent); what != "" {
		return what + "; run " + remedy
	}
	return ""
}

// CheckCertificate returns an error unless an agent may declare an action in a fleet: it needs the required
// certificate, and the fleet must not be restricted to another agent.
func (n *Service) CheckCertificate(fleet, capability, agent string) *api.Error {
	if only := n.autonomy.of.Load().onlyOf(fleet); only != "" && only != agent {
		return problem.NotTheAgent.Errorf("fleet %s is restricted to agent %s; agent %s is not allowed", fleet, only, agent)
	}
	if what, remedy := n.lacks(fleet, capability, agent); what != "" {
		return problem.NotCertified.Errorf("agent %s %s", agent, what).WithHint("%s", remedy)
	}
	return nil
}

// IsTestFleet reports whether a fleet is a test fleet for a single agent. Such a fleet does no production work.
func (n *Service) IsTestFleet(fleet string) bool { return n.autonomy.of.Load().onlyOf(fleet) != "" }

// HasRequirements reports whether any fleet requires a trust tier, a certificate or a certain agent.
func (n *Service) HasRequirements() bool { return n.autonomy.of.Load() != nil }

// Suspend returns the result of [Service.Capabilities] without the requirements that a suspended agent no longer meets.
func Suspend(caps []string, s *trust.Suspension) []string {
	return slices.DeleteFunc(slices.Clone(caps), func(class string) bool {
		return class != sched.Unguarded(class) && class[0] < onlyGuard && s.Bars(CapabilityOf(class))
	})
}

// Suspended returns why an agent gets the tasks of a capability only as trials if they have a requirement, or "".
func (n *Service) Suspended(capability, agent string) string {
	if s := n.scores.Suspension(agent); s.Bars(capability) {
		return "is suspended until trial tasks succeed: " + s.Cause
	}
	return ""
}
