package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/advice"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/dispatch"
	"github.com/quorate/quorate/sched"
)

// Why explains a task's state and why it is waiting.
func (n *Health) Why(ctx context.Context, id string) (api.Why, error) {
	tid, err := n.TaskID(id)
	if err != nil {
		return api.Why{}, err
	}
	return route.QueryLeader(ctx, n.Router, tid.Shard(), route.MethodWhy, tid, n.whyHere)
}

func (n *Health) whyHere(ctx context.Context, id ledger.TaskID) (api.Why, error) {
	t, err := n.tasks.TaskHere(ctx, id)
	if err != nil {
		return api.Why{}, err
	}
	w := api.Why{TaskID: t.TaskID, State: t.State, Controls: n.tasks.Controls(ctx, id)}
	switch t.State {
	case "submitted":
		err = n.whySubmitted(ctx, &w, &t, id)
	case "awaiting_approval":
		whyUnapproved(&w, &t)
	case "unknown":
		n.whyUnknown(ctx, &w, &t, id)
	case "rolling_back":
		n.whyRollingBack(ctx, &w, &t)
	case "ready":
		if t.SelfLeased {
			w.Summary = "waits for its agent to declare it again"
			break
		}
		w.Summary, w.Details = n.whyWaiting(ctx, t.FleetID, t.Action+":"+t.Target, id, t.ApprovedBy)
		n.whyBackoff(ctx, &w, t.Action+":"+t.Target)
		n.whyIsolated(ctx, &w, &t, id)
		n.whyDistrusted(ctx, &w, &t)
		n.whyInLane(&w, id)
		n.whyUnreadable(&w, &t, id)
	case "assigned", "running":
		n.whyAssigned(&w, &t, id)
		n.whyListening(ctx, &w, &t)
	default:
		n.whyEnded(ctx, &w, &t)
	}
	linkLayer, linked := n.whyLinked(ctx, &w, &t)
	n.whyOutage(ctx, &w, &t, id)
	n.whyCrashed(&w, &t, id)
	n.whyLocked(ctx, &w, &t)
	whyMismatched(&w, &t)
	n.whyPaused(&w, id)
	n.whyUnreadMessages(&w, &t, id)
	w.Details = append(w.Details, n.tasks.WhyKept(id)...)
	w.Details = append(w.Details, n.whyHistory(ctx, &t)...)
	if linked {
		nameLayer(&w, linkLayer)
	} else {
		n.whyLayer(ctx, &w, &t)
	}
	return w, err
}

// whySubmitted explains a task that is not ready yet.
func (n *Health) whySubmitted(ctx context.Context, w *api.Why, t *api.Task, id ledger.TaskID) error {
	if t.Suspended {
		return n.whySuspended(ctx, w, id)
	}
	if waitsForToolApproval(t) {
		n.whyToolUnapproved(ctx, w, t)
		return nil
	}
	if t.WaitsForLimit {
		w.Summary, w.Details = n.limits.Why(ctx, t)
		return nil
	}
	if t.CheckTaskID != "" && slices.Contains(t.WaitsFor, t.CheckTaskID) {
		n.whyChecked(ctx, w, t)
		return nil
	}
	if len(t.WaitsFor) > 0 {
		w.Summary, w.Details = "waits for "+countOf(len(t.WaitsFor))+" to complete", t.WaitsFor
		return nil
	}
	w.Summary = "waits until " + t.NotBefore.Format(time.RFC3339)
	if t.Attempts > 0 {
		w.Summary += fmt.Sprintf(" (backoff after attempt %d: %s)", t.Attempts, t.LastError)
	} else if t.AgentID != "" && t.LastError != "" {
		w.Summary += fmt.Sprintf(" (deferred by %s: %s)", t.AgentID, t.LastError)
	}
	n.whyPostponed(w, id)
	return nil
}

// whyPostponed explains a delay that lasts longer than its release asked for.
func (n *Health) whyPostponed(w *api.Why, id ledger.TaskID) {
	if d := n.LeaseTable(id.Shard()); d != nil && d.Ahead(id).Postponed {
		w.Details = append(w.Details, "the delay is extended, because many tasks of this capability keep being released; they resume when one finishes")
	}
}

// whyPaused names the pause that covers an unfinished task.
func (n *Health) whyPaused(w *api.Why, id ledger.TaskID) {
	m := n.TaskShard(id.Shard())
	if m == nil || !n.fleets.HasPauses() {
		return
	}
	t, _, _ := m.Peek(id)
	switch p := n.fleets.PauseOf(t.Spec.Brief(id)); {
	case p == nil || t.State.Terminal():
	case p.Cluster:
		w.Summary = p.Describe()
		w.Details = []string{"a cluster administrator can run quorate resume, unless this is a drill or the original cluster still runs"}
	case w.State == "ready":
		w.Summary, w.Details = p.Describe(), []string{"it starts when the pause ends: " + advice.Resume(p)}
	default:
		w.Details = append(w.Details, p.Describe())
	}
}

// whyChecked explains a task whose result awaits a quality check.
func (n *Health) whyChecked(ctx context.Context, w *api.Why, t *api.Task) {
	w.Summary = fmt.Sprintf("the result of %s waits for its check, %s", t.AgentID, t.CheckTaskID)
	n.whyUnchecked(ctx, w, t)
}

// whyUnchecked adds a detail if the check task ended without a verdict.
func (n *Health) whyUnchecked(ctx context.Context, w *api.Why, t *api.Task) {
	if t.CheckTaskID == "" {
		return
	}
	check, err := n.tasks.Task(ctx, t.CheckTaskID, 0) // on error, omit the detail
	if err == nil && slices.Contains([]string{"cancelled", "failed", "timed_out"}, check.State) {
		w.Details = append(w.Details, "the check is "+check.State+"; quorate task retry "+t.CheckTaskID+" runs it again")
	}
	if err == nil && check.State != "completed" && check.LastError != "" {
		w.Details = append(w.Details, fmt.Sprintf("attempt %d of the check: %s", check.Attempts, check.LastError))
	}
}

// whyUnjudged explains a task whose effect happened, but whose result has not passed its quality
// gate.
func (n *Health) whyUnjudged(ctx context.Context, w *api.Why, t *api.Task) {
	if t.LastError == "" {
		n.whyChecked(ctx, w, t)
	} else {
		w.Summary = fmt.Sprintf("%s performed it, but the result failed the quality gate: %s", t.AgentID, t.LastError)
		n.whyUnchecked(ctx, w, t)
	}
	w.Details = append(w.Details, "its agent may report a better result; or accept this one: quorate task resolve "+t.TaskID+" --as completed --evidence TEXT")
}

// whyAssigned explains why a task's holder was chosen, using the scores saved at assignment.
func (n *Health) whyAssigned(w *api.Why, t *api.Task, id ledger.TaskID) {
	w.Summary = "given to " + t.AgentID
	var c *lease.Choice
	if d := n.LeaseTable(id.Shard()); d != nil {
		c = d.ChoiceOf(id)
	}
	var stolen string
	var given, term uint64 // raft terms of the lease and of this node's lease table
	if d := n.LeaseTable(id.Shard()); d != nil {
		l, _, _ := d.Overlay(id)
		stolen, given, term = l.ExplainSteal(), l.Epoch>>lease.EpochTermShift, d.LeaderTerm()
	}
	here := term != 0 && given == term
	if c == nil && !t.SelfLeased && here {
		// The agent registered too recently to have been rated at assignment.
		n.agents.Dispatcher.Ranker.Refresh()
		if c = n.agents.Dispatcher.Ranker.Choose(n.eligibility.Scoped(t.FleetID, t.Action+":"+t.Target), t.AgentID); c == nil {
			w.Details = append(w.Details, "the agent had just registered and is not rated yet")
		} else {
			w.Details = append(w.Details, "the agent had just registered and was rated after the assignment")
		}
	}
	if c != nil {
		w.Summary = c.Explain(t.AgentID, n.ID.NodeID)
		w.Details = append(w.Details, c.Evidence(t.AgentID)...)
	} else if !t.SelfLeased && stolen == "" && !here {
		w.Details = append(w.Details, "it was assigned before this node led its shard, so the ranking is no longer available")
	}
	if stolen != "" {
		w.Details = append(w.Details, w.Summary)
		w.Summary = stolen
	} else if d := n.LeaseTable(id.Shard()); d != nil {
		p, _ := d.TaskPreference(id)
		w.Summary = cmp.Or(p.ExplainLease(t.AgentID), w.Summary)
	}
	if t.LeaseExpires != nil {
		w.Details = append(w.Details, fmt.Sprintf("epoch %d, lease until %s", t.Epoch, t.LeaseExpires.Format(time.RFC3339)))
	}
}

// whyUnreadable explains a ready task that some agents could not read.
func (n *Health) whyUnreadable(w *api.Why, t *api.Task, id ledger.TaskID) {
	d := n.LeaseTable(id.Shard())
	if d == nil {
		return
	}
	if u, _, _ := d.UnreadableOf(id, "", 0); len(u.Agents) > 0 {
		w.Summary = fmt.Sprintf("waits for a worker that can read it; %d could not (%s)", len(u.Agents), t.LastError)
	}
}

// whyInLane explains a ready task that waits for its preferred agent.
func (n *Health) whyInLane(w *api.Why, id ledger.TaskID) {
	d := n.LeaseTable(id.Shard())
	if d == nil {
		return
	}
	p, _ := d.TaskPreference(id)
	if text, reserved := p.ExplainWait(n.LedgerMillis()); text != "" {
		if !reserved {
			w.Details = append(w.Details, w.Summary)
		}
		w.Summary = text
	}
}

const dedicatedHint = `an agent of a pool needs "dedicated": true in its manifest, as well as the pool's fleet_id`

// needsDedicatedAgents reports whether a fleet has pools, but gives no task to a shared agent that names one of them.
func (n *Health) needsDedicatedAgents(fleet string) bool {
	f := n.fleets.Of(fleet)
	return f != nil && len(f.Pools) > 0 && n.fleets.IsClosed(fleet)
}

// whyClosed says which agents receive a closed fleet's tasks. It returns nothing for an open fleet.
func (n *Health) whyClosed(fleet string) (details []string) {
	if n.fleets.IsClosed(fleet) {
		details = append(details, "fleet "+fleet+" is closed, so only its own agents and those of its pools receive its tasks")
	}
	if n.needsDedicatedAgents(fleet) {
		details = append(details, dedicatedHint)
	}
	return details
}

// whyWaiting explains why a ready task is not assigned.
func (n *Health) whyWaiting(ctx context.Context, fleet, capability string, id ledger.TaskID, approvers []api.Consent) (string, []string) {
	approved := func(a *control.Agent) bool {
		return slices.ContainsFunc(approvers, func(c api.Consent) bool { return ledger.SameActor(c.By, a.ID) })
	}
	excluded := n.tasks.ExcludedFrom(id)
	var could []control.Agent
	well := 0
	for _, a := range n.eligibility.Serving(fleet) {
		if able(a.Capabilities, capability) {
			a.State, a.Reason = n.tracker.ShownState(&a)
			if could = append(could, a); a.State == control.AgentHealthy && !rules.Among(excluded, a.ID) {
				well++
			}
		}
	}
	var details []string
	full := 0
	for i := range could {
		switch a := &could[i]; {
		case len(details) == maxWhyDetails:
		case approved(a):
			details = append(details, fmt.Sprintf("%s could, but approved it: an approver cannot perform the task", a.ID))
		case rules.Among(excluded, a.ID):
			details = append(details, fmt.Sprintf("%s could, but wrote a part of the result, or its token approved the task; start another agent", a.ID))
		case a.State != control.AgentHealthy:
			details = append(details, fmt.Sprintf("%s could, but is %s: %s", a.ID, a.State, a.Reason))
		default:
			if limit := n.atLimit(ctx, a, capability); limit != "" {
				full++
				details = append(details, fmt.Sprintf("%s could, but %s", a.ID, limit))
			}
		}
	}
	if well == 0 {
		details = append(details, n.whyClosed(fleet)...)
		return fmt.Sprintf("waits: no worker can do %s%s", capability, states(could)), details
	}
	workers := fmt.Sprintf("%d healthy workers", well)
	if well == 1 {
		workers = "1 healthy worker"
	}
	if full == well {
		workers += " at the concurrency limit"
	}
	q, complete := n.queueAhead(ctx, id)
	if !complete {
		details = append(details, "more tasks may be ahead of it, because a shard did not report its queue")
	}
	if competing := n.competingTasks(q.OtherFleets, could); competing > 0 {
		details = append(details, fmt.Sprintf("other fleets have %d ready tasks with this capability: workers are shared among fleets by weight, regardless of priority", competing))
	}
	switch {
	case q.Leasing:
		return "waits: its lease is being committed to the log", details
	case q.Rationed:
		return "waits: disk space is short, so few tasks may run again; free space or raise --disk-budget", details
	case q.InLine:
		return "waits: for its turn among the tasks of this capability that keep being released, for " + workers, details
	case q.ShelvedTill > 0 && q.Isolation != task.IsolationNone:
		return "waits: for its turn on " + workers, details // whyIsolated adds the reason
	case q.ShelvedTill > 0:
		return fmt.Sprintf("waits until %s, when it is offered again: it is kept for another agent, its last lease was refused, or its class had no queue",
			spec.TimeOf(q.ShelvedTill).Format(time.RFC3339)), details
	case q.Count > 0:
		return fmt.Sprintf("waits: behind %d in its queue, for %s", q.Count, workers), details
	}
	return fmt.Sprintf("waits: next in its queue, for %s", workers), details
}

// atLimit describes the manifest limit that prevents an agent from taking another task with this
// capability, or returns "". It counts the agent's leases on all nodes.
func (n *Health) atLimit(ctx context.Context, a *control.Agent, capability string) string {
	limits := dispatch.LimitsOf(a)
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

// heldAnywhere returns an agent's leases across the cluster, with their capabilities where known.
// It skips nodes that do not respond.
func (n *Health) heldAnywhere(ctx context.Context, agent string) (held map[ledger.TaskID]string, unlisted int) {
	held = map[ledger.TaskID]string{}
	q := lease.UsageRequest{Agent: agent, Node: n.ID.RaftID, Look: true}
	ctx, cancel := n.WithPeerTimeout(ctx, dispatch.UsageTimeout)
	defer cancel()
	enter := func(x lease.UsageReport, err error) {
		if err != nil {
			return
		}
		unlisted += x.More
		for _, t := range x.Held {
			held[t.ID] = t.Capability
		}
	}
	enter(n.agents.Dispatcher.UsageHere(ctx, q))
	for _, v := range n.Others() {
		if n.Peers.Up(v.RaftID) {
			enter(route.CallPeer[lease.UsageRequest, lease.UsageReport](ctx, n.Router, v.RaftID, route.MethodAgentUsage, q))
		}
	}
	return held, unlisted
}

// maxWhyDetails limits the agents that are listed individually.
const maxWhyDetails = 16

// able reports whether any of caps matches the given capability, using the scheduler's rules.
func able(caps []control.CapabilitySpec, capability string) bool {
	for _, c := range caps {
		if sched.Matches([]string{c.Action + ":" + c.Target}, capability) {
			return true
		}
	}
	return false
}

// states summarizes the capable agents and their states, for example "(2 could, both offline)".
func states(could []control.Agent) string {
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

// whyUnknown explains why the outcome of a task's side effect is unknown, and which evidence would resolve it.
func (n *Health) whyUnknown(ctx context.Context, w *api.Why, t *api.Task, id ledger.TaskID) {
	x := new(task.Txn)
	if m := n.TaskShard(id.Shard()); m != nil {
		if stored, ok, err := m.Peek(id); err == nil && ok && stored.Txn != nil {
			x = stored.Txn
		}
	}
	q := &x.Inquiry
	switch {
	case q.Restored:
		w.Summary = "in doubt: " + t.LastError
	case q.Observed != 0:
		w.Summary = fmt.Sprintf("in doubt: %s stopped at epoch %d, and the effect may have happened (%s)", t.AgentID, t.Epoch, t.LastError)
	case len(t.Gate) > 0 && len(t.Result) > 0 && (t.VerifyTaskID == "" || q.Happened):
		n.whyUnjudged(ctx, w, t)
		return
	default:
		w.Summary = fmt.Sprintf("in doubt: %s held it at epoch %d and has not reported (%s)", t.AgentID, t.Epoch, t.LastError)
	}
	n.whyUnverified(ctx, w, t)
	n.whyInPeriod(w, id)
	if q.ActiveMillis > n.LedgerMillis() {
		w.Details = append(w.Details, fmt.Sprintf(`an agent may still perform it until %s; "did not happen" is reliable only after that`, spec.TimeOf(q.ActiveMillis).Format(time.RFC3339)))
	}
	person := x.Terms.Verifier
	if person == "" || person == task.AnyVerifier {
		person = "any approver"
	}
	w.Details = append(w.Details, person+" can resolve it: quorate task resolve "+t.TaskID+" --as OUTCOME --evidence TEXT; the outcome is completed, not-done or rolled-back")
}

// maxAwaitedShown limits the steps that an explanation lists.
const maxAwaitedShown = 10

// whySuspended explains a task that waits for its steps.
func (n *Health) whySuspended(ctx context.Context, w *api.Why, id ledger.TaskID) error {
	list, need, err := n.steps.Awaited(ctx, id)
	if err != nil {
		return err
	}
	callbacks, err := n.steps.AwaitedCallbacks(ctx, id, list)
	if err != nil {
		return err
	}
	switch {
	case len(list) == 1:
		w.Summary = "is suspended and waits for " + describeAwaited(&list[0], callbacks.Of(&list[0]))
	case need >= len(list):
		w.Summary = fmt.Sprintf("is suspended and waits for %d steps", need)
	default:
		w.Summary = fmt.Sprintf("is suspended and waits for any %d of its steps", need)
	}
	for i := range list[:min(len(list), maxAwaitedShown)] {
		s := &list[i]
		if len(list) > 1 {
			w.Details = append(w.Details, describeAwaited(s, callbacks.Of(s)))
		}
		switch {
		case s.Kind == api.StepQuestion:
			w.Details = append(w.Details, fmt.Sprintf("quorate task answer %s %s VALUE", id, advice.Quote(s.Name)))
		case s.Kind == api.StepChild && s.TaskID != "" && len(list) == 1:
			w.Details = append(w.Details, "quorate task why "+s.TaskID)
		}
	}
	if len(list) > maxAwaitedShown {
		w.Details = append(w.Details, "quorate task steps "+id.String()+" lists all")
	}
	return nil
}

// describeAwaited describes an open step. callback is empty unless the step waits for that callback.
func describeAwaited(s *api.Step, callback string) string {
	if s.Kind == api.StepSleep && s.Error != "" && s.DueAt != nil {
		return describeBackoff(s)
	}
	text := fmt.Sprintf("%s %q", s.Kind, s.Name)
	if callback != "" {
		text = fmt.Sprintf("a call of callback %q", callback)
	}
	if s.TaskID != "" {
		text += ", task " + s.TaskID
	}
	if s.Question != nil && s.Question.To != "" {
		text += " to " + s.Question.To
	}
	if s.DueAt != nil {
		text += " until " + s.DueAt.Format(time.RFC3339)
	}
	return text
}

func whyUnapproved(w *api.Why, t *api.Task) {
	w.Summary = fmt.Sprintf("waits for approval: %d of %d", len(t.ApprovedBy), t.ApproversNeeded)
	if t.Rule != "" {
		w.Summary += fmt.Sprintf(", required by rule %s (%s)", t.Rule, t.RulePack)
	}
	w.Details = append(w.Details, "quorate task approve "+t.TaskID)
	for _, a := range t.ApprovedBy {
		w.Details = append(w.Details, "approved by "+a.By)
	}
}
