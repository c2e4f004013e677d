package agents

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits on agent reports.
const (
	MaxSettle        = 1024
	MaxProgressBytes = api.MaxProgressBytes
	MaxErrorBytes    = 4 << 10 // longer errors are truncated from the front
)

// maxHold is the longest lease duration that an agent may request.
const maxHold = time.Hour

// Start marks a held task running and renews its lease.
func (n *Agents) Start(ctx context.Context, id string, c api.Claim) (api.Renewal, error) {
	return n.renewAs(ctx, "start", id, c)
}

// Renew extends a lease.
func (n *Agents) Renew(ctx context.Context, id string, c api.Claim) (api.Renewal, error) {
	r, err := n.renewAs(ctx, "renew", id, c)
	if err == nil {
		r.InterruptedCallAge = n.outages.interruptionAge(c.AgentID, id, n.LedgerMillis())
	}
	return r, err
}

// Progress stores the holder's progress report and renews its lease.
func (n *Agents) Progress(ctx context.Context, id string, c api.Claim) (api.Renewal, error) {
	if e := spec.CheckValue("progress", c.Progress, MaxProgressBytes); e != nil {
		return api.Renewal{}, e
	}
	if c.Progress == nil {
		c.Progress = json.RawMessage("null")
	}
	return n.renewAs(ctx, "progress", id, c)
}

func (n *Agents) renewAs(ctx context.Context, verb, id string, c api.Claim) (api.Renewal, error) {
	tid, err := n.tasks.ValidateClaim(id, c.AgentID, c.Epoch)
	if err != nil {
		return api.Renewal{}, err
	}
	if c.LeaseSeconds < 0 || c.LeaseSeconds > maxHold.Seconds() {
		return api.Renewal{}, problem.Invalid(fmt.Sprintf("lease_seconds %g must be between 0 and %g", c.LeaseSeconds, maxHold.Seconds()))
	}
	n.tracker.Seen(c.AgentID)
	q := lease.RenewRequest{Hold: int64(c.LeaseSeconds * 1000), ID: tid, Agent: c.AgentID, Node: n.ID.RaftID, Epoch: c.Epoch, Start: verb == "start", Progress: c.Progress, Verb: verb}
	r, err := route.OnLeader(ctx, n.Router, tid.Shard(), route.MethodRenew, q, n.renewHere)
	if err != nil {
		if problem.From(err).Code == "stale_lease" {
			n.Holds.NoteRevoked(tid, c.Epoch)
			n.Holds.DropRejected(tid, c.Epoch)
		}
		return r, err
	}
	lasts := max(r.ExpiresAt.UnixMilli()-n.LedgerMillis(), 0)
	capability := n.capabilityFor(c.AgentID, tid)
	if capability == "" && !q.Start { // this node may not know the agent's limits yet, and "" would count against each
		capability = currentCapability(ctx, n.Router, tid)
	}
	n.Holds.Add(tid, c.AgentID, capability, c.Epoch, lasts, n.NowMillis())
	if q.Start {
		n.Holds.Begin(tid, c.Epoch)
	}
	return r, nil
}

// renewHere runs on the shard leader and handles Start, Renew and Progress.
func (n *Agents) renewHere(ctx context.Context, q lease.RenewRequest) (api.Renewal, error) {
	d := n.LeaseTable(q.ID.Shard())
	if d == nil {
		return api.Renewal{}, problem.ErrNotLeader
	}
	if q.Start {
		if err := applyDeadline(ctx, n.Router, d, q.ID); err != nil {
			return api.Renewal{}, err
		}
	}
	r, valid, err := promise(ctx, n.Router, d, &q)
	if valid || err != nil {
		return r, err
	}
	t, err := n.tasks.TaskHere(ctx, q.ID) // the error depends on the task's current state
	if err != nil {
		return r, err
	}
	if t.State == ledger.StateUnknown.String() && t.AgentID == q.Agent && t.Epoch == q.Epoch {
		e := problem.TaskInDoubt.TaskErrorf(q.ID.String(), "the lease on task %s has expired, and its outcome is being verified", q.ID)
		if t.CancelRequested {
			e.Detail = fmt.Sprintf("task %s was cancelled, and its outcome is being verified", q.ID)
		}
		e.State, e.Retry = t.State, api.RetryNo // the lease is over, so the holder must stop
		return r, e
	}
	auditRefusal(n.Router, &q)
	e := problem.Stale(q.ID, q.Epoch)
	e.State = t.State
	return r, e
}

// applyDeadline ends a task whose deadline has passed, so that a start need not wait for the timer to be rejected.
func applyDeadline(ctx context.Context, r *route.Router, d *lease.Table, id ledger.TaskID) error {
	if b, _ := d.BriefOf(id); b.DeadlineMillis == 0 || b.DeadlineMillis > r.LedgerMillis() {
		return nil
	}
	return r.DoLocal(ctx, id.Shard(), []ledger.Command{r.Interrupting(id.Shard(), &task.Timeout{ID: id})})[0].Err
}

// Settle reports the outcomes of held tasks and returns one verdict per settlement, in order. A
// completion is fsynced on a quorum before Settle returns. Repeating a settlement returns the same
// verdict.
func (n *Agents) Settle(ctx context.Context, agentID string, list []api.Settlement) ([]api.SettleVerdict, error) {
	if len(list) > MaxSettle {
		return nil, problem.BatchTooLarge.Errorf("request has %d settlements; the limit is %d", len(list), MaxSettle)
	}
	verdicts := make([]api.SettleVerdict, len(list))
	for i := range list {
		if s := &list[i]; s.Unreadable {
			verdicts[i].Error = problem.FromOrNil(n.releaseUnreadable(ctx, cmp.Or(s.AgentID, agentID), s))
		} else if isUnreceived(s) {
			verdicts[i].Error = problem.FromOrNil(checkUnreceived(ctx, n.tasks, s))
		}
	}
	var inOutage []int
	var spent map[int]task.SpentLimit
	if slices.ContainsFunc(list, func(s api.Settlement) bool { return s.Verdict != api.VerdictComplete }) { // the call would grow the stack
		spent = n.deferThrottled(ctx, agentID, list)
		inOutage = n.outages.deferFailures(ctx, n.tasks, agentID, list, n.LedgerMillis())
	}
	n.tracker.Seen(agentID)
	holder := n.Dispatcher.BeginSettling(agentID, len(list))
	defer n.Dispatcher.EndSettling(&holder)
	cmds := make([]ledger.Command, len(list))
	ends := make([]task.Complete, len(list)) // preallocated, because most settlements are completions; ID is always set
	caller := api.CallerOf(ctx)
	if holder.Local && n.directory.MayRun(&caller, agentID, holder.Home) == nil {
		n.scores.Reported(agentID, list)
	}
	approver := rules.ActsAndApproves(&caller)
	for i := range list {
		s := &list[i]
		if s.AgentID == "" {
			s.AgentID = agentID
		}
		verdicts[i].TaskID = s.TaskID
		if verdicts[i].Error != nil {
			continue
		}
		id, c, err := n.settleCommand(&ends[i], s)
		setCause(c, n.FormatOf(spec.ControlShard), s.Unreadable, slices.Contains(inOutage, i), spent[i])
		if err == nil && approver && s.Verdict == api.VerdictComplete { // it could use another agent's lease
			err = n.tasks.CheckSeparation(ctx, s.TaskID)
		}
		if err != nil {
			verdicts[i].Error = problem.From(err)
			continue
		}
		if end, ok := c.(*task.EndAttempt); ok && end.Outage {
			end.OutageLimit = n.outageLimit(ctx, id)
		}
		ends[i].ID, cmds[i] = id, c
	}
	if holder.Limited {
		n.setSettling(list, ends, true)
		defer n.setSettling(list, ends, false)
	}
	shard := func(i int) uint32 { return ends[i].ID.Shard() }
	var gated []int // settlements whose results must pass a quality gate
	n.Decide(ctx, n.withOutputPatches(cmds, list), shard, func(i int, a route.CommandResult) {
		if a.Err == nil && a.Outcome.Code == ledger.NotJudged {
			gated = append(gated, i)
			return
		}
		n.settleVerdict(&verdicts[i], &list[i], ends[i].ID, a)
	})
	if len(gated) > 0 {
		n.judge(ctx, gated, cmds, verdicts)
		n.Decide(ctx, n.withOutputPatches(cmds, list), shard, func(i int, a route.CommandResult) { n.settleVerdict(&verdicts[i], &list[i], ends[i].ID, a) })
	}
	return verdicts, nil
}

// setSettling frees or occupies again the slots of the valid settlements.
func (n *Agents) setSettling(list []api.Settlement, ends []task.Complete, settling bool) {
	for i := range list {
		n.Holds.SetSettling(ends[i].ID, list[i].AgentID, list[i].Epoch, settling)
	}
}

// judge runs the quality gates for the settlements at the given indexes. It replaces their entries in cmds
// with the resulting commands and clears all other entries.
func (n *Agents) judge(ctx context.Context, some []int, cmds []ledger.Command, verdicts []api.SettleVerdict) {
	asked := make([]ledger.Command, len(cmds))
	for _, i := range some {
		c, err := n.tasks.Judge(ctx, cmds[i].(*task.Complete))
		if err != nil {
			verdicts[i].Error = problem.From(err)
			continue
		}
		asked[i] = c
	}
	copy(cmds, asked)
}

// settleCommand converts a settlement to a ledger command. A completion is stored in c.
func (n *Agents) settleCommand(c *task.Complete, s *api.Settlement) (ledger.TaskID, ledger.Command, error) {
	id, err := n.tasks.ValidateClaim(s.TaskID, s.AgentID, s.Epoch)
	if err != nil {
		return id, nil, err
	}
	if e := n.CheckJSON("result", s.Result); e != nil {
		return id, nil, e
	}
	if s.Verdict == api.VerdictComplete && !s.NotDone && !s.Outage && s.RetryAfterSeconds == 0 {
		*c = task.Complete{ID: id, Agent: s.AgentID, Epoch: s.Epoch, Result: s.Result, Node: n.ID.NodeID}
		return id, c, nil
	}
	end, err := n.endAttemptCommand(id, s)
	return id, end, err
}

func (n *Agents) settleVerdict(v *api.SettleVerdict, s *api.Settlement, id ledger.TaskID, a route.CommandResult) {
	if a.Err != nil || a.Outcome.Code != ledger.OK {
		n.Holds.ForgetRevoked(id, s.AgentID, s.Epoch)
	}
	if a.Err != nil {
		v.Error = problem.From(a.Err)
		if v.Error.Code == "stale_lease" {
			n.Holds.DropRejected(id, s.Epoch)
		}
		return
	}
	if a.Outcome.Code != ledger.OK {
		n.Holds.DropRejected(id, s.Epoch)
	}
	heldElsewhere := s.RetryAfterSeconds > 0 && !n.Holds.Yield(id, s.AgentID, s.Epoch) // only delayed releases may be unwritten
	n.Holds.Drop(id, s.Epoch)
	v.State, v.Replayed = a.Outcome.State.String(), a.Outcome.Replayed
	if a.Outcome.Code != ledger.OK {
		v.Error = problem.Refused(a.Outcome, id)
		if a.Outcome.Code == ledger.StaleLease {
			v.Error = problem.Stale(id, s.Epoch)
		}
		return
	}
	if s.Verdict == api.VerdictRelease && (heldElsewhere || n.Holds.HasWitness(id)) {
		withdrawWitness(n.Router, n.Holds, id, s.Epoch)
	}
	v.Reason = a.Outcome.Detail
	switch {
	case v.Replayed:
	case v.Reason != "":
		n.Counters.Settled.WithLabelValues("gate").Inc()
	case s.Verdict == "complete":
		n.Counters.Completed.Inc()
	default:
		n.Counters.Settled.WithLabelValues(s.Verdict).Inc()
	}
}

var observations = map[string]task.Observed{
	api.VerdictFail:    task.ObservedFailure,
	api.VerdictUnknown: task.ObservedUnknown,
	api.VerdictRelease: task.ObservedRelease,
}

// endAttemptCommand converts a settlement that carries no result into a ledger command. All APIs use this
// function, and only the ledger decides whether the task runs again.
func (n *Agents) endAttemptCommand(id ledger.TaskID, s *api.Settlement) (ledger.Command, error) {
	observed, ok := observations[s.Verdict]
	switch {
	case s.Verdict == api.VerdictComplete && s.Outage:
		return nil, problem.ConflictingOutcome("complete cannot be combined with outage")
	case s.Verdict == api.VerdictComplete:
		return nil, problem.ConflictingOutcome("complete cannot be combined with not_done or retry_after_seconds")
	case !ok:
		return nil, problem.UnknownVerdict.Errorf("unknown verdict %q: use complete, fail, unknown or release", s.Verdict)
	case s.NotDone && observed == task.ObservedUnknown:
		return nil, problem.ConflictingOutcome("an outcome cannot be both unknown and not_done")
	case s.NoRetry && (observed == task.ObservedRelease || s.RetryAfterSeconds != 0 && observed != task.ObservedUnknown): // there it delays the verifier
		return nil, problem.ConflictingOutcome("no_retry cannot be combined with release or retry_after_seconds")
	case !spec.Between(s.RetryAfterSeconds, 0, spec.MaxDelay):
		return nil, problem.Invalid(fmt.Sprintf("retry_after_seconds %g is not between 0 and a year", s.RetryAfterSeconds))
	}
	c := &task.EndAttempt{Observed: observed, NotDone: s.NotDone, DelayMillis: int64(s.RetryAfterSeconds * 1000),
		Fail: task.Fail{ID: id, Agent: s.AgentID, Epoch: s.Epoch, Result: s.Result, Error: spec.SanitizeText(spec.Tail(s.Error, MaxErrorBytes)), Retryable: !s.NoRetry, Node: n.ID.NodeID}}
	if n.FormatOf(spec.ControlShard) < ledger.Format3 {
		return beforeFormat3(c), nil
	}
	c.Throttled = n.throttleOf(id, s.Epoch) != nil
	c.Outage = s.Outage && observed != task.ObservedRelease && n.FormatOf(spec.ControlShard) >= ledger.Format6
	return c, nil
}

// setCause gives its cause to a command that ends an attempt without a result.
func setCause(c ledger.Command, format uint8, unreadable, inOutage bool, spent task.SpentLimit) {
	end, ok := c.(*task.EndAttempt)
	if !ok || format < ledger.Format7 {
		return
	}
	switch {
	case unreadable:
		end.Cause = cause.Unreadable
	case spent.Budget != "":
		end.Cause = cause.BudgetSpent
		end.SpentLimit = spent
	case inOutage:
		end.Cause = cause.Outage
	default:
		end.Cause = cause.Reported
	}
}

// beforeFormat3 returns the command closest to c that nodes of an older release can apply.
func beforeFormat3(c *task.EndAttempt) ledger.Command {
	if c.Observed == task.ObservedRelease || c.DelayMillis > 0 {
		c.Error += " (handled as a failed attempt, because the cluster's upgrade is not finished)"
	}
	if c.NotDone || c.Observed == task.ObservedFailure {
		return &c.Fail
	}
	return &task.Doubt{ID: c.ID, Agent: c.Agent, Epoch: c.Epoch, Reason: c.Error, Node: c.Node}
}

// throttleOf returns the budget or rate limit to blame for a failure of the given attempt, or nil.
func (n *Agents) throttleOf(id ledger.TaskID, epoch uint64) *lease.Throttle {
	t := n.Holds.ThrottleOf(id, epoch)
	if t == nil {
		t = n.rejections.blamed(id, epoch)
	}
	if t.Explains(n.LedgerMillis()) {
		return t
	}
	return nil
}

// deferThrottled handles attempts that failed after a budget or rate limit rejected their proxied call. It
// turns each such failure into a release that lasts until the limit resets. Only the node knows of the
// rejection; a wrapper process sees just an exit code. The ledger still requires evidence before it repeats
// an effect. It returns the exhausted limits by index in list.
func (n *Agents) deferThrottled(ctx context.Context, agent string, list []api.Settlement) map[int]task.SpentLimit {
	spent := map[int]task.SpentLimit{}
	for i := range list {
		s := &list[i]
		released := s.Verdict == api.VerdictRelease && s.RetryAfterSeconds > 0 // as the SDKs do after a 429
		if !released && (s.Verdict != api.VerdictFail && s.Verdict != api.VerdictUnknown || s.NoRetry || s.RetryAfterSeconds != 0 || s.Verdict == api.VerdictUnknown && s.NotDone) {
			continue
		}
		id, _ := ledger.ParseTaskID(s.TaskID) // an invalid ID matches no lease
		throttle := n.throttleOf(id, s.Epoch)
		suspects := n.rejections.of(cmp.Or(s.AgentID, agent), s.TaskID, n.LedgerMillis())
		if throttle == nil && len(suspects) == 0 {
			continue
		}
		t, err := n.tasks.Task(ctx, s.TaskID, 0)
		if err == nil && throttle == nil { // the lease was granted through another node
			throttle = n.rejections.blame(id, s.Epoch, &t, suspects)
		}
		if err != nil || throttle == nil || t.Guarantee == ledger.BestEffort.String() && throttle.UntilMillis != lease.NeverResets || throttle.Fleet != "" && t.FleetID != throttle.Fleet {
			continue
		}
		if !throttle.CoversCustomer(t.Customer) {
			continue
		}
		spent[i] = throttle.Spent
		isLifted := n.isLifted(throttle, cmp.Or(s.AgentID, agent), t.Customer)
		if released {
			if isLifted {
				s.RetryAfterSeconds = liftedDelaySeconds
			}
			s.Error += " (deferred: " + throttle.Reason + ")"
			continue
		}
		if throttle.UntilMillis == lease.NeverResets {
			failThrottled(s, &t, throttle.Reason)
			continue
		}
		s.RetryAfterSeconds = float64(max(throttle.UntilMillis-n.LedgerMillis(), 1)) / 1000
		if isLifted {
			s.RetryAfterSeconds = liftedDelaySeconds
		}
		s.Error += " (deferred: " + throttle.Reason + ")"
		// Nothing can verify such a failure, so the task will not run again.
		if final := api.ExactlyOnce(t.Guarantee) && len(t.Verify) == 0 && s.Verdict == api.VerdictFail && !s.NotDone; !final {
			s.Verdict, s.Result = api.VerdictRelease, nil
		}
	}
	shortenUnknownLimits(list, spent)
	return spent
}

// maxUnknownLimitSeconds is the longest delay of a release for a limit that this node does not know.
const maxUnknownLimitSeconds = 30

// shortenUnknownLimits caps the delay of each release for a limit that is not in blamed, as after a restart. Such a task
// records no budget, so no raise can wake it. Only another call can tell whether the limit still applies.
func shortenUnknownLimits(list []api.Settlement, blamed map[int]task.SpentLimit) {
	for i := range list {
		s := &list[i]
		if _, isKnown := blamed[i]; s.Limited && s.Verdict == api.VerdictRelease && !isKnown {
			s.RetryAfterSeconds = min(s.RetryAfterSeconds, maxUnknownLimitSeconds)
		}
	}
}

// liftedDelaySeconds is the shortest delay that still makes a settlement a deferral.
const liftedDelaySeconds = 0.001

// isLifted reports whether a budget was raised while the attempt went on. The raise has woken only the tasks that were
// already deferred, and the searches for later ones become rare.
func (n *Agents) isLifted(throttle *lease.Throttle, agent, customer string) (lifted bool) {
	now := n.LedgerMillis()
	n.Control.View(func(c *control.Control) { lifted = throttle.IsLifted(c, agent, customer, now) })
	return lifted
}

// failThrottled fails a task whose own budget is spent, because every retry would be rejected too. An
// effect whose outcome is unknown stays in doubt.
func failThrottled(s *api.Settlement, t *api.Task, reason string) {
	if s.Verdict == api.VerdictUnknown && api.ExactlyOnce(t.Guarantee) {
		s.Error += " (" + reason + ")"
		return
	}
	s.Verdict, s.NoRetry = api.VerdictFail, true
	s.Error += " (not retried: " + reason + "; raise the limit, then run quorate task retry)"
}
