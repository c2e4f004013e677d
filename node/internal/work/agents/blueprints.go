package agents

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/registry/blueprint"
)

// underBlueprint adds a copy of each capability in the form action@ID:target. A task that requires a
// blueprint names it in its action, so only agents that declare the blueprint match the task.
func underBlueprint(caps []ledger.CapabilitySpec, id string) []ledger.CapabilitySpec {
	if id == "" {
		return caps
	}
	for _, c := range caps[:len(caps):len(caps)] {
		c.Action += "@" + id
		caps = append(caps, c)
	}
	return caps
}

// ByBlueprint returns the attempt statistics of the agents that the caller may see, grouped by blueprint.
func (n *Agents) ByBlueprint(caller *api.Caller) map[string]*api.BlueprintMeasure {
	out := map[string]*api.BlueprintMeasure{}
	n.Control.View(func(c *ledger.Control) {
		for _, a := range c.Agents() {
			id := blueprint.Named(a.Capabilities)
			if id == "" || !n.fleets.HomeOf(&a).VisibleTo(caller) {
				continue
			}
			m := out[id]
			if m == nil {
				m = &api.BlueprintMeasure{}
				out[id] = m
			}
			m.Agents++
			t := n.scores.Of(a.ID)
			m.Completed, m.Failed = m.Completed+t.Completed, m.Failed+t.Failed+t.Lost
		}
	})
	for _, m := range out {
		if all := m.Completed + m.Failed; all > 0 {
			m.Success = float64(m.Completed) / float64(all)
		}
	}
	return out
}
