package agents

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/pattern"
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
	fleets  map[string]*ledger.Demands
	alone   map[string]bool // set of agents to which some fleet is restricted
	guards  []uint8         // nonzero guards that tasks can have
	until   int64           // earliest expiry of a requirement, in ledger time; 0: none
}

// DemandsAt returns the requirements in effect at now.
func DemandsAt(c *ledger.Control, now int64) []ledger.Demands {
	return slices.DeleteFunc(c.Demands(), func(x ledger.Demands) bool { return x.EndMillis != 0 && x.EndMillis <= now })
}

const onlyGuard = 1 << 4 // greater than the guards of trust and certificate tiers

// onlyClass returns the class of tasks restricted to one agent. The name contains a slash, which cannot occur
// in an agent ID.
func onlyClass(agent string) string { return sched.Guarded(onlyGuard, "only:/"+agent) }

func guardOf(trust uint8, tier ledger.Tier) uint8 { return trust | uint8(tier)<<2 }

func guardParts(guard uint8) (trust uint8, tier ledger.Tier) {
	return guard & 3, ledger.Tier(guard >> 2)
}

// requirementsOf returns the fleet requirements in effect at now, or nil if there are none.
func requirementsOf(c *ledger.Control, now int64) *requirements {
	autonomies, demands := c.Autonomies(), DemandsAt(c, now)
	if len(autonomies)+len(demands) == 0 {
		return nil
	}
	of := &requirements{trust: map[string]uint8{}, results: map[string]int{}, fleets: map[string]*ledger.Demands{}, alone: map[string]bool{}}
	tiers := map[ledger.Tier]bool{ledger.TierNone: true}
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
	return a.trust[ledger.EveryFleet]
}

// onlyOf returns the agent that a fleet is restricted to, or "".
func (a *requirements) onlyOf(fleet string) string {
	if a == nil || a.fleets[fleet] == nil {
		return ""
	}
	return a.fleets[fleet].Only
}

// tierOf returns the highest certificate tier that a fleet requires for a capability.
func (a *requirements) tierOf(fleet, capability string) (tier ledger.Tier) {
	if a == nil || len(a.fleets) == 0 {
		return ledger.TierNone
	}
	x, ok := a.fleets[fleet]
	if !ok {
		if x = a.fleets[ledger.EveryFleet]; x == nil {
			return ledger.TierNone
		}
	}
	action, target, _ := strings.Cut(capability, ":")
	for _, d := range x.List {
		if d.Tier > tier && pattern.Covers(d.Capability, action, target) {
			tier = d.Tier
		}
	}
	return tier
}

// certifiedAs returns an agent's current certificate tier.
func (n *Agents) certifiedAs(agent string) (tier ledger.Tier) {
	n.Control.View(func(c *ledger.Control) { tier = c.TierOf(agent, n.LedgerMillis()) })
	return tier
}

// Needs returns the certificate tier that a fleet requires for a capability, or TierNone.
func (n *Agents) Needs(fleet, capability string) ledger.Tier {
	return n.autonomy.of.Load().tierOf(fleet, capability)
}

// Lacks returns the required certificate tier if the agent does not meet it, and TierNone
// otherwise.
func (n *Agents) Lacks(fleet, capability, agent string) ledger.Tier {
	if tier := n.Needs(fleet, capability); tier > n.certifiedAs(agent) {
		return tier
	}
	return ledger.TierNone
}

// Excludes returns why an agent may not take a task, even an approved one, or "" if the agent may take it. In
// a fleet restricted to one agent, an agent named after the fleet may also receive handoffs.
func (n *Agents) Excludes(fleet, capability, agent string) string {
	if !n.Serves(n.PoolOf(agent), fleet) {
		return "does not serve fleet " + fleet
	}
	if only := n.autonomy.of.Load().onlyOf(fleet); only != "" && only != agent && agent != fleet {
		return "is excluded: fleet " + fleet + " is restricted to agent " + only
	}
	if tier := n.Lacks(fleet, capability, agent); tier != ledger.TierNone {
		return fmt.Sprintf("lacks the %s certificate that fleet %s requires; run quorate agent test %s", tier, fleet, agent)
	}
	return ""
}

// HasRequirements reports whether any fleet has requirements or a scope.
func (n *Agents) HasRequirements() bool {
	return n.autonomy.of.Load() != nil || n.scopes.of.Load() != nil
}

// wakeAble wakes up to n waiting lease calls that match a guarded or scoped capability, and returns the number woken.
func (s *agentSlot) wakeAble(capability string, n int) (woken int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w, p := range s.mu.waiting {
		if woken == n {
			break
		}
		if sched.Matches(p.caps, capability) {
			w.Wake()
			delete(s.mu.waiting, w)
			woken++
		}
	}
	return woken
}
