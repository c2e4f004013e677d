package health

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/sched"
)

// whyBackoff lists the agents that could take a ready task but are currently backing off.
func (n *Health) whyBackoff(ctx context.Context, w *api.Why, capability string) {
	var capable []string
	n.Control.View(func(c *ledger.Control) {
		c.EachAgent(func(_ int, a *ledger.Agent) {
			if a.State == ledger.AgentHealthy && able(a.Capabilities, capability) {
				capable = append(capable, a.ID)
			}
		})
	})
	named := map[string]bool{}
	for _, a := range n.agents.Activities(ctx, capable) {
		if named[a.Agent] || len(named) == maxWhyDetails || !sched.Matches(a.Withheld, capability) {
			continue
		}
		if named[a.Agent] = true; len(named) == 1 { // some callers show only the summary
			w.Summary += fmt.Sprintf("; %s %s", a.Agent, a.Backoff)
		} else {
			w.Details = append(w.Details, a.Agent+" "+a.Backoff)
		}
	}
}
