package directory

import (
	"cmp"
	"math"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/blueprint"
)

// underBlueprint adds a copy of each capability in the form action@ID:target. A task that requires a
// blueprint names it in its action, so only agents that declare the blueprint match the task.
func underBlueprint(caps []control.CapabilitySpec, id string) []control.CapabilitySpec {
	if id == "" {
		return caps
	}
	for _, c := range caps[:len(caps):len(caps)] {
		c.Action += "@" + id
		caps = append(caps, c)
	}
	return caps
}

// ByBlueprint sums the evidence of the agents that the caller may see, grouped by blueprint. Only an
// agent's registered version counts, because an earlier one may have run another blueprint.
func (n *Directory) ByBlueprint(caller *api.Caller) map[string]*api.BlueprintMeasure {
	runs := map[string][]control.Agent{}
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if id := blueprint.Named(a.Capabilities); id != "" && n.fleets.HomeOf(a).VisibleTo(caller) {
				runs[id] = append(runs[id], *a)
			}
		})
	})
	out := map[string]*api.BlueprintMeasure{}
	for id, agents := range runs {
		var good, bad float64
		counted := map[[2]string]bool{} // replicas share their evidence
		for i := range agents {
			key := [2]string{cmp.Or(agents[i].Deployment, agents[i].ID), agents[i].Version}
			if counted[key] {
				continue
			}
			counted[key] = true
			for _, e := range n.scores.Evidence(agents[i].ID, agents[i].Version) {
				good, bad = good+e.Good, bad+e.Bad
			}
		}
		out[id] = &api.BlueprintMeasure{Agents: len(agents), Completed: uint64(math.Round(good)), Failed: uint64(math.Round(bad))}
		if good > 0 {
			out[id].Success = good / (good + bad)
		}
	}
	return out
}
