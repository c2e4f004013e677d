package health

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/agents"
	"github.com/quorate/quorate/node/internal/lease"
	"github.com/quorate/quorate/node/internal/route"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// Why says where a task stands and what it waits for.
func (n *Health) Why(ctx context.Context, id string) (api.Why, error) {
	tid, err := n.TaskID(id)
	if err != nil {
		return api.Why{}, err
	}
	return route.AskLeader(ctx, n.Router, tid.Shard(), route.MethodWhy, tid, n.whyHere)
}

func (n *Health) whyHere(ctx context.Context, id ledger.TaskID) (api.Why, error) {
	t, err := n.tasks.TaskHere(ctx, id)
	if err != nil {
		return api.Why{}, err
	}
	w := api.Why{TaskID: t.TaskID, State: t.State}
	switch t.State {
	case "submitted":
		if t.CheckTaskID != "" && slices.Contains(t.WaitsFor, t.CheckTaskID) {
			n.whyChecked(ctx, &w, &t)
			break
		}
		if len(t.WaitsFor) > 0 {
			w.Summary, w.Details = "waits for "+countOf(len(t.WaitsFor))+" to complete", t.WaitsFor
			break
		}
		w.Summary = "waits until " + t.NotBefore.Format(time.RFC3339)
		if t.Attempts > 0 {
			w.Summary += fmt.Sprintf(" (backoff after attempt %d: %s)", t.Attempts, t.LastError)
		} else if t.AgentID != "" && t.LastError != "" {
			w.Summary += fmt.Sprintf(" (deferred by %s: %s)", t.AgentID, t.LastError)
		}
	case "awaiting_approval":
		w.Summary = fmt.Sprintf("waits for approval: %d of %d", len(t.ApprovedBy), t.ApproversNeeded)
		if t.Rule != "" {
			w.Summary += fmt.Sprintf(", as the rule %s (%s) demands", t.Rule, t.RulePack)
		}
		w.Details = append(w.Details, "quorate task approve "+t.TaskID)
		for _, a := range t.ApprovedBy {
			w.Details = append(w.Details, "approved by "+a.By)
		}
	case "unknown":
		n.whyUnknown(ctx, &w, &t, id)
	case "rolling_back":
		w.Summary = "is being undone by " + t.RollbackTaskID
		if t.Role == "saga" {
			w.Summary = fmt.Sprintf("undoes its session: %d of %d steps", t.StepsDone, len(t.Steps))
		}
	case "ready":
		if t.SelfLeased {
			w.Summary = "waits for its agent to declare it again"
			break
		}
		w.Summary, w.Details = n.whyWaiting(ctx, t.Action+":"+t.Target, id, t.ApprovedBy)
		n.whyBackoff(ctx, &w, t.Action+":"+t.Target)
		n.whyDistrusted(ctx, &w, &t)
	case "assigned", "running":
		n.whyGiven(&w, &t, id)
	default:
		w.Summary = "ended: " + t.State
		if t.LastError != "" {
			w.Summary += ": " + t.LastError
		}
	}
	return w, nil
}

// whyChecked explains a result that waits for a check, which may never end.
func (n *Health) whyChecked(ctx context.Context, w *api.Why, t *api.Task) {
	w.Summary = fmt.Sprintf("the result of %s waits for its check, %s", t.AgentID, t.CheckTaskID)
	n.whyUnchecked(ctx, w, t)
}

// whyUnchecked says so if a check ended without having judged.
func (n *Health) whyUnchecked(ctx context.Context, w *api.Why, t *api.Task) {
	if t.CheckTaskID == "" {
		return
	}
	check, err := n.tasks.Task(ctx, t.CheckTaskID, 0) // an error: its shard may tell later
	if err == nil && slices.Contains([]string{"cancelled", "failed", "timed_out"}, check.State) {
		w.Details = append(w.Details, "the check is "+check.State+"; quorate task retry "+t.CheckTaskID+" has it done again")
	}
}

// whyUnjudged explains an effect that happened, with a result that does not count, or not yet.
func (n *Health) whyUnjudged(ctx context.Context, w *api.Why, t *api.Task) {
	if t.LastError == "" {
		n.whyChecked(ctx, w, t)
	} else {
		w.Summary = fmt.Sprintf("%s did it, and its result did not pass: %s", t.AgentID, t.LastError)
		n.whyUnchecked(ctx, w, t)
	}
	w.Details = append(w.Details, "its agent may answer better; or: quorate task resolve "+t.TaskID)
}

// whyGiven explains who holds a task, by the breakdown kept when it was given.
func (n *Health) whyGiven(w *api.Why, t *api.Task, id ledger.TaskID) {
	w.Summary = "given to " + t.AgentID
	var c *lease.Choice
	if d := n.Desk(id.Shard()); d != nil {
		c = d.ChoiceOf(id)
	}
	var stolen string
	var given, term uint64 // the terms of the lease and of this node's desk
	if d := n.Desk(id.Shard()); d != nil {
		l, _, _ := d.Overlay(id)
		stolen, given, term = l.Say(), l.Epoch>>lease.EpochTermShift, d.Led()
	}
	here := term != 0 && given == term
	if c == nil && !t.SelfLeased && here {
		// It had registered too short a time before to be rated.
		n.agents.Rater.Refresh()
		if c = n.agents.Rater.Choose(t.Action+":"+t.Target, t.AgentID); c == nil {
			w.Details = append(w.Details, "it came a moment before, and is not rated yet")
		} else {
			w.Details = append(w.Details, "it came a moment before, and was rated after")
		}
	}
	if c != nil {
		w.Summary = c.Say(t.AgentID, n.ID.NodeID)
	} else if !t.SelfLeased && stolen == "" && !here {
		w.Details = append(w.Details, "it was given before this node led its shard: what it was chosen by is not known any more")
	}
	if stolen != "" {
		w.Details = append(w.Details, w.Summary)
		w.Summary = stolen
	}
	if t.LeaseExpires != nil {
		w.Details = append(w.Details, fmt.Sprintf("epoch %d, lease until %s", t.Epoch, t.LeaseExpires.Format(time.RFC3339)))
	}
}

// whyWaiting explains a ready task that nobody has taken.
func (n *Health) whyWaiting(ctx context.Context, capability string, id ledger.TaskID, approvers []api.Consent) (string, []string) {
	approved := func(a *ledger.Agent) bool {
		return slices.ContainsFunc(approvers, func(c api.Consent) bool { return ledger.SameActor(c.By, a.ID) })
	}
	var could []ledger.Agent
	well := 0
	n.Control.View(func(c *ledger.Control) {
		for _, a := range c.Agents() {
			if able(a.Capabilities, capability) {
				if could = append(could, a); a.State == ledger.AgentHealthy && !approved(&a) {
					well++
				}
			}
		}
	})
	var details []string
	full := 0
	for i := range could {
		switch a := &could[i]; {
		case len(details) == maxWhyDetails:
		case approved(a):
			details = append(details, fmt.Sprintf("%s could, but approved it: who approves a task does not perform it", a.ID))
		case a.State != ledger.AgentHealthy:
			details = append(details, fmt.Sprintf("%s could, but is %s: %s", a.ID, a.State, a.Reason))
		default:
			if limit := n.atLimit(ctx, a, capability); limit != "" {
				full++
				details = append(details, fmt.Sprintf("%s could, but %s", a.ID, limit))
			}
		}
	}
	if well == 0 {
		return fmt.Sprintf("waits: no worker can do %s%s", capability, states(could)), details
	}
	workers := fmt.Sprintf("%d healthy workers", well)
	if well == 1 {
		workers = "1 healthy worker"
	}
	if full == well {
		workers += " at the limit of what may be held at once"
	}
	var q lease.QueueAhead
	if d := n.Desk(id.Shard()); d != nil {
		q = d.Ahead(id, n.LedgerMillis())
	}
	if q.OtherFleets > 0 {
		details = append(details, fmt.Sprintf("other fleets have %d tasks of it ready in this shard: workers divide themselves among the fleets by weight, whatever the priorities", q.OtherFleets))
	}
	switch {
	case q.Leasing:
		return "waits: its lease is on its way through the log", details
	case q.ShelvedTill > 0:
		return fmt.Sprintf("waits until %s: it was refused to who asked for it, or there was no queue for its class; then it is offered again",
			spec.TimeOf(q.ShelvedTill).Format(time.RFC3339)), details
	case q.Count > 0:
		return fmt.Sprintf("waits: behind %d of its class, for %s", q.Count, workers), details
	}
	return fmt.Sprintf("waits: the next of its class, for %s", workers), details
}

// atLimit says which limit of its manifest keeps an agent from one more task of
// a capability, by what all nodes say that it holds; empty: none.
func (n *Health) atLimit(ctx context.Context, a *ledger.Agent, capability string) string {
	limits := agents.AllowanceOf(a)
	if !limits.Limited() {
		return ""
	}
	held, unlisted := n.heldAnywhere(ctx, a.ID)
	if k := len(held) + unlisted; limits.All > 0 && k >= limits.All {
		return fmt.Sprintf("holds %s, its max_concurrent_tasks", countOf(k))
	}
	for i := range limits.Caps {
		c := &limits.Caps[i]
		if !sched.Matches([]string{c.Pattern}, capability) {
			continue
		}
		k := unlisted
		for _, of := range held {
			if c.Covers(of) {
				k++
			}
		}
		if k >= c.Most {
			return fmt.Sprintf("holds %s of %s, its max_concurrent", countOf(k), c.Pattern)
		}
	}
	return ""
}

func countOf(tasks int) string {
	if tasks == 1 {
		return "1 task"
	}
	return fmt.Sprintf("%d tasks", tasks)
}

// heldAnywhere is what an agent holds in the cluster, with the capabilities as
// far as they are known; of nodes that do not answer, nothing.
func (n *Health) heldAnywhere(ctx context.Context, agent string) (held map[ledger.TaskID]string, unlisted int) {
	held = map[ledger.TaskID]string{}
	q := lease.ElsewhereRequest{Agent: agent, Node: n.ID.RaftID, Look: true}
	ctx, cancel := context.WithTimeout(ctx, agents.ElsewhereWait)
	defer cancel()
	enter := func(x lease.Elsewhere, err error) {
		if err != nil {
			return
		}
		unlisted += x.More
		for _, t := range x.Held {
			held[t.ID] = t.Capability
		}
	}
	enter(n.agents.ElsewhereHere(ctx, q))
	for _, v := range n.Others() {
		if n.Peers.Up(v.RaftID) {
			enter(route.CallPeer[lease.ElsewhereRequest, lease.Elsewhere](ctx, n.Router, v.RaftID, route.MethodElsewhere, q))
		}
	}
	return held, unlisted
}

// maxWhyDetails bounds the agents named one by one.
const maxWhyDetails = 16

// able says that an agent with caps can do a capability, as the scheduler
// matches it.
func able(caps []ledger.CapabilitySpec, capability string) bool {
	for _, c := range caps {
		if sched.Matches([]string{c.Action + ":" + c.Target}, capability) {
			return true
		}
	}
	return false
}

// states says how many could, and what they are instead of healthy: "(2 could,
// both offline)".
func states(could []ledger.Agent) string {
	if len(could) == 0 {
		return ""
	}
	var names []string
	count := map[string]int{}
	for i := range could {
		s := could[i].State.String()
		if count[s]++; count[s] == 1 {
			names = append(names, s)
		}
	}
	out := fmt.Sprintf(" (%d could, ", len(could))
	if len(names) > 1 {
		for i, s := range names {
			names[i] = fmt.Sprintf("%d %s", count[s], s)
		}
		return out + strings.Join(names, ", ") + ")"
	}
	switch len(could) {
	case 1:
		return out + names[0] + ")"
	case 2:
		return out + "both " + names[0] + ")"
	}
	return out + "all " + names[0] + ")"
}
