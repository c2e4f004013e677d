package health

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/sched"
)

// whyDistrusted explains why capable agents do not get a task: its fleet requires a certificate, or
// a higher trust tier for tasks without human approval.
func (n *Health) whyDistrusted(ctx context.Context, w *api.Why, t *api.Task) {
	capability := t.Action + ":" + t.Target
	tier, needs := n.eligibility.AutonomyOf(t.FleetID), n.eligibility.Needs(t.FleetID, capability)
	if len(t.ApprovedBy) > 0 {
		tier = ""
	}
	if tier == "" && needs == ledger.TierNone {
		return
	}
	var could []string
	for _, a := range n.eligibility.Serving(t.FleetID) {
		if a.State == ledger.AgentHealthy && able(a.Capabilities, capability) && len(could) < maxWhyDetails {
			could = append(could, a.ID)
		}
	}
	var details []string
	excluded := 0
	for _, agent := range could {
		if why := n.eligibility.Excludes(t.FleetID, capability, agent); why != "" {
			details = append(details, agent+" could, but "+why)
			excluded++
			continue
		}
		if why := n.eligibility.Distrusts(ctx, t.FleetID, capability, agent); why != "" {
			details = append(details, agent+" could, but "+why)
		}
	}
	if len(details) == 0 {
		return
	}
	switch {
	case excluded > 0 && excluded == len(could):
		w.Summary = fmt.Sprintf("waits for an agent: none that can do %s has the certificate %s, which fleet %s requires", capability, needs, t.FleetID)
		w.Details = append(w.Details, details...)
		return
	case len(details) == len(could):
		w.Summary = fmt.Sprintf("waits for approval or another agent: none that can do %s is %s, which fleet %s requires for unapproved tasks", capability, tier, t.FleetID)
	}
	w.Details = append(append(w.Details, details...), "quorate task approve "+t.TaskID)
}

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
