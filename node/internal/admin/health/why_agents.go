package health

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/sched"
)

// whyDistrusted explains why capable agents do not get a task: its fleet requires a certificate, or
// a higher trust tier for tasks without human approval. It reports whether that leaves no agent.
func (n *Health) whyDistrusted(ctx context.Context, w *api.Why, t *api.Task) bool {
	capability := t.Action + ":" + t.Target
	tier, needs := n.eligibility.AutonomyOf(t.FleetID), n.eligibility.Needs(t.FleetID, capability)
	if len(t.ApprovedBy) > 0 || n.eligibility.Approves(t.FleetID, capability) {
		tier = ""
	}
	if tier == "" && needs == control.TierNone || t.SelfLeased || n.eligibility.IsTestFleet(t.FleetID) {
		return false
	}
	var details []string
	capable, excluded, suspended := 0, 0, 0
	for _, a := range n.eligibility.Serving(t.FleetID) {
		if a.State != control.AgentHealthy || !able(a.Capabilities, capability) {
			continue
		}
		capable++
		why := n.eligibility.Excludes(t.FleetID, capability, a.ID)
		if why != "" {
			excluded++
		} else if tier != "" {
			why = n.eligibility.Distrusts(ctx, t.FleetID, capability, a.ID)
		}
		if cause := n.eligibility.Suspended(capability, a.ID); cause != "" && (why == "" || why == cause) {
			why = cause
			suspended++
		}
		if why != "" {
			details = append(details, a.ID+" could, but "+why)
		}
		if capable >= maxWhyDetails && len(details) < capable {
			break
		}
	}
	w.Details = append(w.Details, details[:min(len(details), maxWhyDetails)]...)
	if len(details) > excluded+suspended {
		w.Details = append(w.Details, "to let these agents take it, run: quorate task approve "+t.TaskID)
	}
	switch {
	case capable == 0 || len(details) < capable:
		return false
	case suspended > 0:
		w.Summary = fmt.Sprintf("waits for a trial task to succeed: every agent that meets the requirements of fleet %s for %s is suspended", t.FleetID, capability)
	case excluded == capable:
		w.Summary = fmt.Sprintf("waits for an agent: none that can do %s has the certificate %s, which fleet %s requires", capability, needs, t.FleetID)
	default:
		w.Summary = fmt.Sprintf("waits for approval or another agent: none that can do %s is %s, which fleet %s requires for unapproved tasks", capability, tier, t.FleetID)
	}
	return true
}

// whyBackoff lists the agents that could take a ready task but are currently backing off.
func (n *Health) whyBackoff(ctx context.Context, w *api.Why, capability string) {
	var capable []string
	n.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			if a.State == control.AgentHealthy && able(a.Capabilities, capability) {
				capable = append(capable, a.ID)
			}
		})
	})
	named := map[string]bool{}
	for _, a := range n.agents.Dispatcher.Activities(ctx, capable) {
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
