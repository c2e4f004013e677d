package ledger

import (
	"cmp"
	"slices"
)

// An agent's tally outlives its registration, so that registering again does not clear a bad record.

// MaxTallies limits the agents, registered or not, that the control shard remembers.
const MaxTallies = 1 << 17

// addEvidence adds results to the evidence of their agents.
func (c *Control) addEvidence(logs []ResultLog) {
	var t *Tally
	for i := range logs {
		l := &logs[i]
		version := l.Version
		if a := c.agents.get(l.Agent); version == "" && a != nil {
			version = AgentVersion(a.Manifest)
		}
		if t == nil || t.Agent != l.Agent {
			stored, ok := c.tallies.value(l.Agent)
			if t = nil; !ok {
				continue
			}
			t, stored.Evidence = &stored, CloneEvidence(stored.Evidence)
			c.tallies.put(t) // no reader sees it before the command ends
		}
		for _, r := range l.Results {
			t.Evidence = AddResults(t.Evidence, l.Capability, version, r)
		}
	}
}

// keepTally prepares the tally of an agent that is about to deregister, and reports whether it has one.
// An empty tally is kept too, because the agent's last attempts may not be replicated yet.
func (c *Control) keepTally(agent string) bool {
	if c.TallyLog() == nil {
		c.tallies.remove(agent)
		return false
	}
	c.forgetDeparted()
	t, _ := c.Tally(agent, c.now)
	t.LeftMillis, t.Owner = c.now, c.Owner(agent)
	c.tallies.put(&t)
	return true
}

// resumeTally continues the tally of an agent ID that registers again. If the ID has passed from one
// fleet to another, it names a different agent, which starts without a record.
func (c *Control) resumeTally(agent string) {
	t, ok := c.tallies.value(agent)
	switch owner := c.Owner(agent); {
	case !ok:
	case t.Owner != "" && owner != "" && t.Owner != owner:
		c.tallies.remove(agent)
		c.opinions.remove(agent)
	default:
		t.LeftMillis, t.Owner = 0, ""
		c.tallies.put(&t)
	}
}

// forgetDeparted deletes the tallies of half of the deregistered agents if the table is full. Agents without
// failures go first, and then those that left first.
func (c *Control) forgetDeparted() {
	if !c.tallies.full() {
		return
	}
	departed := slices.DeleteFunc(slices.Clone(c.tallies.rows), func(t *Tally) bool { return c.agents.get(t.Agent) != nil })
	slices.SortStableFunc(departed, func(a, b *Tally) int {
		return cmp.Or(cmp.Compare(min(a.Failed+a.Lost+a.Wrong, 1), min(b.Failed+b.Lost+b.Wrong, 1)), cmp.Compare(a.LeftMillis, b.LeftMillis))
	})
	gone := map[string]bool{}
	for _, t := range departed[:(len(departed)+1)/2] {
		gone[t.Agent] = true
	}
	c.tallies.removeFunc(func(t *Tally) bool { return gone[t.Agent] })
	c.opinions.removeFunc(func(r *ratings) bool { return gone[r.key()] })
}
