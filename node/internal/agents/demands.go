package agents

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/sched"
)

// asked is what fleets ask of agents. Its methods take nil, which asks for nothing.
//
// The guard of a task's class has the tier of trust in its lowest two bits, and the tier of
// the certificate above. A fleet whose tasks are one agent's has them in a class of that
// agent's own.
type asked struct {
	trust  map[string]uint8 // the place in guards, from 1 on, by fleet
	fleets map[string]*ledger.Demands
	alone  map[string]bool // agents with fleets of their own
	guards []uint8         // that tasks may have, without 0
	until  int64           // the first end of a demand, in the ledger's time; 0: none ends
}

// DemandsAt are the demands that count at a time.
func DemandsAt(c *ledger.Control, now int64) []ledger.Demands {
	return slices.DeleteFunc(c.Demands(), func(x ledger.Demands) bool { return x.EndMillis != 0 && x.EndMillis <= now })
}

const onlyGuard = 1 << 4 // above all others

// onlyClass is the class of tasks that are for one agent. No agent's ID begins so.
func onlyClass(agent string) string { return sched.Guarded(onlyGuard, "only:/"+agent) }

func guardOf(trust uint8, tier ledger.Tier) uint8 { return trust | uint8(tier)<<2 }

func guardParts(guard uint8) (trust uint8, tier ledger.Tier) {
	return guard & 3, ledger.Tier(guard >> 2)
}

// askedOf is nil when no fleet asks for anything at that time.
func askedOf(c *ledger.Control, now int64) *asked {
	autonomies, demands := c.Autonomies(), DemandsAt(c, now)
	if len(autonomies)+len(demands) == 0 {
		return nil
	}
	of := &asked{trust: map[string]uint8{}, fleets: map[string]*ledger.Demands{}, alone: map[string]bool{}}
	tiers := map[ledger.Tier]bool{ledger.TierNone: true}
	for _, x := range autonomies {
		of.trust[x.Fleet] = 1
		for i, g := range guards {
			if float64(x.Score) >= g.score*thousand {
				of.trust[x.Fleet] = uint8(i + 1)
			}
		}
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

// trustOf is the place in guards that a fleet's tasks have which nobody approved; 0: none.
func (a *asked) trustOf(fleet string) uint8 {
	if a == nil {
		return 0
	}
	if g, ok := a.trust[fleet]; ok {
		return g
	}
	return a.trust[ledger.EveryFleet]
}

// onlyOf is the agent that a fleet's tasks are for; "": all.
func (a *asked) onlyOf(fleet string) string {
	if a == nil || a.fleets[fleet] == nil {
		return ""
	}
	return a.fleets[fleet].Only
}

// tierOf is the certificate that an agent needs for what a fleet has done. The most that
// one of its demands asks for counts.
func (a *asked) tierOf(fleet, capability string) (tier ledger.Tier) {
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
		if d.Tier > tier && ledger.CapabilityCovers(d.Capability, action, target) {
			tier = d.Tier
		}
	}
	return tier
}

// certifiedAs is what an agent's certificate is worth now.
func (n *Agents) certifiedAs(agent string) (tier ledger.Tier) {
	n.Control.View(func(c *ledger.Control) { tier = c.TierOf(agent, n.LedgerMillis()) })
	return tier
}

// Needs is the certificate that a fleet asks for; TierNone: none.
func (n *Agents) Needs(fleet, capability string) ledger.Tier {
	return n.autonomy.of.Load().tierOf(fleet, capability)
}

// Lacks is what Needs says if an agent has no such certificate, and else TierNone.
func (n *Agents) Lacks(fleet, capability, agent string) ledger.Tier {
	if tier := n.Needs(fleet, capability); tier > n.certifiedAs(agent) {
		return tier
	}
	return ledger.TierNone
}

// Excludes says why an agent may not have a task, whoever approved it; "": it may. A fleet's
// only agent may hand a task over to the one that has the fleet's name.
func (n *Agents) Excludes(fleet, capability, agent string) string {
	if only := n.autonomy.of.Load().onlyOf(fleet); only != "" && only != agent && agent != fleet {
		return "fleet " + fleet + " is for agent " + only + " alone"
	}
	if tier := n.Lacks(fleet, capability, agent); tier != ledger.TierNone {
		return fmt.Sprintf("has no certificate %s, which fleet %s asks for: quorate agent test %s", tier, fleet, agent)
	}
	return ""
}

// Asks says whether any fleet asks anything of agents.
func (n *Agents) Asks() bool { return n.autonomy.of.Load() != nil }

// wakeAble is wake for those that wait with the guard of a capability.
func (s *seat) wakeAble(capability string, n int) (woken int) {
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
