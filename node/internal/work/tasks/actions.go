package tasks

import (
	"context"
	"encoding/hex"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Declare records intents: actions that the declaring agent performs itself. It returns one verdict
// per action, in order. A "go" verdict means that the lease is fsynced on a quorum. Repeating a
// declaration returns the action's current status.
func (n *Tasks) Declare(ctx context.Context, list []api.ActionRequest) ([]api.ActionVerdict, error) {
	by := api.CallerOf(ctx).Name
	if len(list) > MaxSubmit {
		return nil, problem.BatchTooLarge.Errorf("the request has %d actions; the limit is %d", len(list), MaxSubmit)
	}
	if e := spec.CheckBy(by); e != nil {
		return nil, e
	}
	if err := n.FreshControl(ctx); err != nil { // this node alone evaluates the rules for an action that starts at once
		return nil, err
	}
	verdicts := make([]api.ActionVerdict, len(list))
	cmds := make([]*ledger.Declare, len(list))
	now, keyless := n.LedgerMillis(), n.anyShard()
	var rulings rules.Rulings
	var format affinityFormat
	for i := range list {
		if err := n.requireAffinityFormat(ctx, &format, &list[i].TaskSpec); err != nil {
			verdicts[i] = refusedAction(err)
			continue
		}
		c, ruled, err := n.declareCommand(&list[i], by, now, keyless)
		traceAction(ctx, c, list[i].Traceparent, list[i].Tracestate)
		if err == nil {
			err = n.admissible(ctx, c)
		}
		if c != nil {
			rulings.Add(i, c, ruled, err)
		}
		if err != nil {
			verdicts[i] = refusedAction(err)
		} else {
			cmds[i] = c
		}
	}
	view := viewOfActions(list, cmds, verdicts)
	admissions := n.applyQuotas(ctx, &rulings, view)
	var waitsFor *ledger.Declare
	n.rules.ReplayStored(ctx, &rulings, func(i int, c ledger.Command, a route.CommandResult) {
		waitsFor = c.(*ledger.Declare)
		verdicts[i], cmds[i] = n.actionVerdict(ctx, waitsFor, a), nil
	})
	n.rules.RecordRulings(ctx, rulings, func(i int, err *api.Error) { verdicts[i], cmds[i] = refusedAction(err), nil })
	n.commitActions(ctx, cmds, verdicts)
	n.recheckActions(ctx, &rulings, cmds, verdicts)
	n.finishBatch(ctx, admissions, view)
	n.Counters.Submitted.Add(float64(len(list)))
	if len(list) == 1 && cmds[0] != nil {
		waitsFor = cmds[0]
	}
	if len(list) == 1 && waitsFor != nil && list[0].WaitSeconds > 0 {
		verdicts[0] = n.awaitAction(ctx, waitsFor, verdicts[0], list[0].WaitSeconds)
	}
	return verdicts, nil
}

// commitActions commits the non-nil commands, one batch per shard, and sets their verdicts.
func (n *Tasks) commitActions(ctx context.Context, cmds []*ledger.Declare, verdicts []api.ActionVerdict) {
	byShard := map[uint32][]int{}
	for i, c := range cmds {
		if c != nil {
			byShard[c.ID.Shard()] = append(byShard[c.ID.Shard()], i)
		}
	}
	var wait contain.Group
	for shard, idx := range byShard {
		work := func() {
			batch := make([]ledger.Command, len(idx))
			for k, i := range idx {
				batch[k] = cmds[i]
			}
			for k, a := range n.Do(ctx, shard, batch) {
				verdicts[idx[k]] = n.actionVerdict(ctx, cmds[idx[k]], a)
			}
		}
		if len(byShard) == 1 {
			work()
		} else {
			wait.Go(work)
		}
	}
	wait.Wait()
}

// traceAction attaches the intent's traceparent to the command c. If the intent has none, it uses the
// request's traceparent.
func traceAction(ctx context.Context, c *ledger.Declare, trace, state string) {
	if of := api.TraceparentOf(ctx); trace == "" && spec.IsTraceparent(of) {
		trace, state = of, api.TracestateOf(ctx)
	}
	if c != nil {
		c.Spec.Context = spec.Traced(c.Spec.Context, trace, state)
	}
}

func refusedAction(e *api.Error) api.ActionVerdict {
	return api.ActionVerdict{Decision: api.DecisionRefused, TaskID: e.Task, State: e.State, Error: e}
}

// declareCommand validates an intent and converts it to a command. It returns the command even if name
// validation or a rule rejects the intent, because the idempotency key may match a stored task.
func (n *Tasks) declareCommand(a *api.ActionRequest, by string, now int64, keyless uint32) (*ledger.Declare, *ledger.Ruled, *api.Error) {
	switch {
	case a.AgentID == "":
		return nil, nil, problem.AgentIDMissing("agent_id is required: it identifies the agent that performs the action")
	case max(len(a.AgentID), len(a.InstanceID)) > spec.MaxNameBytes:
		return nil, nil, problem.Invalid("agent_id or instance_id is too long")
	case a.Limit != nil: // the cluster cannot tell whether the agent will come back for its slot
		return nil, nil, problem.Invalid("a declared action cannot have a limit").WithHint("submit it as a task, or reserve a named resource before you declare it")
	case !spec.Between(a.WaitSeconds, 0, lease.MaxWait):
		return nil, nil, problem.BadWait(a.WaitSeconds, lease.MaxWait.Seconds())
	}
	if e := spec.CheckNames("agent_id", a.AgentID); e != nil {
		return nil, nil, e
	}
	task, err := n.ParseSpec(&a.TaskSpec, now)
	if err != nil {
		return nil, nil, err
	}
	if task.SubmittedBy = by; by == "" {
		task.SubmittedBy = a.AgentID
	}
	terms, _, err := n.ParseTerms(&a.TaskSpec, task)
	if err != nil {
		return nil, nil, err
	}
	if terms.Gate, err = n.quality.ParseTaskGate(a.Gate, a.Target); err != nil {
		return nil, nil, err
	}
	terms.Self = true
	shard := n.ShardOf(task, keyless)
	hash := ledger.DeclareHash(task, &terms)
	if err = n.addClusterGates(&terms, task); err != nil {
		return nil, nil, err
	}
	id := ledger.NewTaskID(shard, now, n.Random())
	var ruled *ledger.Ruled
	if err = spec.CheckNew(task, &terms, now); err == nil {
		err = spec.CheckText("agent_id or instance_id", a.AgentID, a.InstanceID)
	}
	if err == nil {
		ruled, err = n.rules.Rule(id, hash, task, &terms, a.AgentID)
	}
	n.tracker.Seen(a.AgentID)
	return &ledger.Declare{ID: id, RequestHash: hash, Spec: *task, Terms: terms,
		Agent: a.AgentID, Node: n.ID.NodeID, Instance: a.InstanceID}, ruled, err
}

// actionVerdict converts the ledger's outcome for an intent into the agent's verdict.
func (n *Tasks) actionVerdict(ctx context.Context, c *ledger.Declare, a route.CommandResult) api.ActionVerdict {
	if o := a.Outcome; a.Err == nil && o.Code == ledger.OK && o.State == ledger.StateRunning && !o.Replayed && o.ID != c.ID {
		a.Outcome, a.Err = n.resumed(ctx, c, o)
	}
	if a.Err != nil {
		return refusedAction(problem.From(a.Err))
	}
	o := a.Outcome
	v := api.ActionVerdict{TaskID: o.ID.String(), State: o.State.String(), Replayed: o.Replayed, IdempotencyKey: c.Spec.Key,
		RequestDigest: hex.EncodeToString(c.RequestHash[:])}
	if v.IdempotencyKey == "" {
		v.IdempotencyKey = v.TaskID
	}
	refuse := func(decision string, e *api.Error) api.ActionVerdict {
		e.Task, e.State = v.TaskID, v.State
		v.Decision, v.Error = decision, e
		return v
	}
	switch {
	case o.Code == ledger.KeyReused:
		return refuse(api.DecisionRefused, problem.KeyReused(c.Spec.Key, o.ID))
	case o.Code == ledger.InProgress:
		return refuse(api.DecisionInProgress, problem.InProgress(o.ID))
	case o.Code != ledger.OK:
		return refuse(api.DecisionRefused, problem.Refused(o, c.ID))
	}
	switch o.State {
	case ledger.StateRunning:
		v.Decision, v.Epoch, v.LeaseSeconds = api.DecisionGo, o.Epoch, float64(c.Spec.LeaseMillis)/1000
		v.Guarantee, v.AttemptTimeoutSeconds = c.Spec.Guarantee.String(), float64(c.Terms.AttemptMillis)/1000
		if o.Replayed { // the original guarantee applies, even if the rules have changed
			t, err := n.readTask(ctx, o.ID)
			if err != nil {
				return refuse(api.DecisionRefused, problem.From(err))
			}
			v.Guarantee = t.Guarantee
			// A repeated declaration by the holder renews the lease.
			_, _ = n.RenewActionLease(ctx, v.TaskID, api.Claim{AgentID: c.Agent, Epoch: o.Epoch})
		}
	case ledger.StateCompleted:
		t, err := n.readStored(ctx, o.ID)
		if err != nil {
			return refuse(api.DecisionRefused, problem.From(err))
		}
		v.Decision, v.Epoch, v.Result, v.Evicted = api.DecisionDone, t.Epoch, t.Result, t.Evicted
	case ledger.StateSubmitted, ledger.StateAwaitingApproval:
		v.Decision = api.DecisionWait
	case ledger.StateUnknown:
		v.Epoch = o.Epoch
		return refuse(api.DecisionUnknown, problem.MayHaveHappened(o.ID, o.Epoch))
	case ledger.StateReady: // the key was first submitted as a queued task
		return refuse(api.DecisionInProgress, problem.InPool(o.ID))
	default:
		return refuse(api.DecisionRefused, problem.ActionEnded.TaskErrorf(o.ID.String(), "task %s is %s", o.ID, o.State).
			WithHint("run `quorate task get %s` for the reason, and `quorate task retry` to allow another attempt; use a new key for a different effect", o.ID))
	}
	return v
}

// awaitAction repeats the declaration each time the task changes state, until the verdict is
// neither "wait" nor "in progress" or the timeout expires.
func (n *Tasks) awaitAction(ctx context.Context, c *ledger.Declare, v api.ActionVerdict, seconds float64) api.ActionVerdict {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(seconds*float64(time.Second)))
	defer cancel()
	for v.Decision == api.DecisionWait || v.Decision == api.DecisionInProgress {
		id, err := ledger.ParseTaskID(v.TaskID)
		if err != nil || !n.awaitStateChange(ctx, id, v.State) {
			return v
		}
		again := n.actionVerdict(context.WithoutCancel(ctx), c, n.Do(context.WithoutCancel(ctx), id.Shard(), []ledger.Command{c})[0])
		if again.TaskID == "" { // the command failed; keep the previous verdict
			return v
		}
		v = again
	}
	return v
}

// awaitStateChange waits until the task leaves the given state, and reports whether it did. It watches the
// local replica if there is one.
func (n *Tasks) awaitStateChange(ctx context.Context, id ledger.TaskID, from string) bool {
	m := n.TaskShard(id.Shard())
	if m == nil {
		return n.pollStateChange(ctx, id, from)
	}
	for {
		ch := m.Progress()
		if t, ok, err := m.Peek(id); err == nil && ok && t.State.String() != from {
			return true
		}
		select {
		case <-ch:
		case <-ctx.Done():
			return false
		case <-n.Ctx.Done():
			return false
		}
	}
}

// ValidateClaim validates the task ID, agent and epoch of a claim, and returns the parsed ID.
func (n *Tasks) ValidateClaim(id, agent string, epoch uint64) (ledger.TaskID, error) {
	tid, err := n.TaskID(id)
	switch {
	case err != nil:
		return tid, err
	case agent == "":
		return tid, problem.AgentIDMissing("agent_id is required: it identifies the agent that holds the task")
	case epoch == 0:
		return tid, problem.EpochMissing.Errorf("epoch is required")
	}
	return tid, nil
}
