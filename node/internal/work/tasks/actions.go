package tasks

import (
	"context"
	"encoding/hex"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/keyowner"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Declare records intents: actions that the declaring agent performs itself. It returns one verdict
// per action, in order. A "go" verdict means that the lease is fsynced on a quorum. Repeating a
// declaration returns the action's current status.
func (n *Tasks) Declare(ctx context.Context, list []api.ActionRequest) ([]api.ActionVerdict, error) {
	mayWait := len(list) == 1
	verdicts, err := n.declareOnce(ctx, list, mayWait)
	keyowner.Reroute(ctx, n.Router, func() bool { return n.redeclareMoved(ctx, list, verdicts, mayWait) })
	return verdicts, err
}

// redeclareMoved replaces the verdicts of the actions whose keys moved while they were being admitted, and reports
// whether it replaced any.
func (n *Tasks) redeclareMoved(ctx context.Context, list []api.ActionRequest, verdicts []api.ActionVerdict, mayWait bool) bool {
	var moved []api.ActionRequest
	var indexes []int
	for i := range verdicts {
		if problem.IsKeyMoved(verdicts[i].Error) {
			moved = append(moved, list[i])
			indexes = append(indexes, i)
		}
	}
	if len(moved) == 0 {
		return false
	}
	again, err := n.declareOnce(ctx, moved, mayWait) // after an error, the client repeats them
	for k, v := range again {
		verdicts[indexes[k]] = v
	}
	return err == nil
}

func (n *Tasks) declareOnce(ctx context.Context, list []api.ActionRequest, mayWait bool) ([]api.ActionVerdict, error) {
	b, err := n.newBuilder(ctx, len(list), "actions")
	if err != nil {
		return nil, err
	}
	b.owners = keyowner.Find(ctx, n.Router, len(list), func(i int) (string, string) { return list[i].FleetID, list[i].IdempotencyKey })
	if err := n.FreshControl(ctx); err != nil { // this node alone evaluates the rules for an action that starts at once
		return nil, err
	}
	b.now = n.LedgerMillis() // the wait can last an election
	sent := n.Cfg.Clock.Earliest()
	b.keyless = n.anyShard()
	verdicts := make([]api.ActionVerdict, len(list))
	var first *task.Declare // of list[0], if the ledger has decided it
	verdict := func(i int, c ledger.Command, a route.CommandResult) api.SubmitVerdict {
		d := c.(*task.Declare)
		if i == 0 {
			first = d
		}
		verdicts[i] = n.actionVerdict(ctx, d, sent, a)
		return api.SubmitVerdict{Replayed: verdicts[i].Replayed, Error: verdicts[i].Error}
	}
	results := n.admit(ctx, admission{
		operation: "declare_action",
		size:      len(list),
		fleet:     func(i int) string { return list[i].FleetID },
		build:     func(i int) (ledger.Command, *task.Ruled, *api.Error) { return n.declareCommand(ctx, &b, &list[i], i) },
		verdict:   verdict,
		commit: func(cmds []ledger.Command, results []api.SubmitVerdict) {
			n.Decide(ctx, cmds, shardsOf(cmds), func(i int, a route.CommandResult) { results[i] = verdict(i, cmds[i], a) })
		},
	})
	for i, r := range results {
		if r.Error != verdicts[i].Error { // rejected by a check, not by the ledger
			verdicts[i] = refusedAction(r.Error)
		}
	}
	if mayWait && first != nil && list[0].WaitSeconds > 0 {
		verdicts[0] = n.awaitAction(ctx, first, verdicts[0], list[0].WaitSeconds)
	}
	return verdicts, nil
}

func refusedAction(e *api.Error) api.ActionVerdict {
	return api.ActionVerdict{Decision: api.DecisionRefused, TaskID: e.Task, State: e.State, Error: e}
}

// declareCommand validates the fields that only an action has, and then calls checkedCommand.
func (n *Tasks) declareCommand(ctx context.Context, b *builder, a *api.ActionRequest, i int) (ledger.Command, *task.Ruled, *api.Error) {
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
	b.toolCall, _ = ctx.Value(toolCallKey{}).(toolCall)
	c, ruled, err := n.checkedCommand(ctx, b, new(task.Submit), &a.TaskSpec, i, a)
	if c != nil {
		n.tracker.Seen(a.AgentID)
	}
	return c, ruled, err
}

// actionVerdict converts the ledger's outcome for an intent into the agent's verdict. The intent's entry has no
// earlier timestamp than sentMillis.
func (n *Tasks) actionVerdict(ctx context.Context, c *task.Declare, sentMillis int64, a route.CommandResult) api.ActionVerdict {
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
		guarantee, seconds := c.Spec.Guarantee.String(), float64(c.Spec.LeaseMillis)/1000
		expires := spec.TimeOf(sentMillis + c.Spec.LeaseMillis)
		if o.Replayed {
			t, renewal, err := n.renewRepeated(ctx, c.Agent, o)
			if err != nil {
				return refuse(api.DecisionRefused, problem.From(err))
			}
			guarantee, seconds = t.Guarantee, t.LeaseSeconds // even if the rules have changed
			expires = renewal.ExpiresAt
		}
		v.Decision, v.Epoch = api.DecisionGo, o.Epoch
		v.LeaseSeconds, v.LeaseExpiresAt = seconds, expires
		v.Guarantee, v.AttemptTimeoutSeconds = guarantee, float64(c.Terms.AttemptMillis)/1000
	case ledger.StateCompleted:
		t, err := n.readStored(ctx, o.ID)
		if err == nil {
			err = n.NoteOutcomeRead(ctx, t)
		}
		if err != nil {
			return refuse(api.DecisionRefused, problem.From(err))
		}
		v.Decision, v.Epoch, v.Result, v.Evicted = api.DecisionDone, t.Epoch, t.Result, t.Evicted
	case ledger.StateSubmitted, ledger.StateAwaitingApproval:
		v.Decision = api.DecisionWait
	case ledger.StateUnknown:
		if n.awaitsVerifierAfterLoss(ctx, o.ID) {
			v.Decision = api.DecisionWait
			break
		}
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

// awaitsVerifierAfterLoss reports whether only a loss of history has made a new action unknown, and its verifier has yet
// to answer. Its agent then waits as for an approval. It is false if the tasks cannot be read.
func (n *Tasks) awaitsVerifierAfterLoss(ctx context.Context, id ledger.TaskID) bool {
	action, err := n.readTask(ctx, id)
	if err != nil {
		return false
	}
	if action.State != ledger.StateUnknown.String() { // the next declaration returns the new state
		return true
	}
	verifierID, err := ledger.ParseTaskID(action.VerifyTaskID)
	if err != nil || !action.Unstarted {
		return false
	}
	verifier, err := n.readTask(ctx, verifierID)
	if err != nil || verifier.CompletedAt == nil {
		return err == nil
	}
	later, err := n.readTask(ctx, id) // the verifier may have answered since the first read
	return err == nil && (later.State != action.State || later.VerifyTaskID != action.VerifyTaskID)
}

// renewRepeated renews the lease of a holder that has repeated its declaration, because "go" promises a full lease.
func (n *Tasks) renewRepeated(ctx context.Context, agent string, o ledger.Outcome) (api.Task, api.Renewal, error) {
	t, err := n.readTask(ctx, o.ID)
	if err != nil {
		return t, api.Renewal{}, err
	}
	renewal, err := n.RenewActionLease(ctx, t.TaskID, api.Claim{AgentID: agent, Epoch: o.Epoch})
	if err != nil {
		return t, renewal, problem.NotThereYet.Errorf("the action's lease could not be renewed: %s", problem.From(err).Detail).
			WithHint("do not perform the action yet; declare it again with the same key")
	}
	return t, renewal, nil
}

// awaitAction repeats the declaration each time the task changes state, until the verdict is
// neither "wait" nor "in progress" or the timeout expires.
func (n *Tasks) awaitAction(ctx context.Context, c *task.Declare, v api.ActionVerdict, seconds float64) api.ActionVerdict {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(seconds*float64(time.Second)))
	defer cancel()
	for v.Decision == api.DecisionWait || v.Decision == api.DecisionInProgress {
		id, err := ledger.ParseTaskID(v.TaskID)
		if err != nil || !n.awaitStateChange(ctx, id, v.State) {
			return v
		}
		sent := n.Cfg.Clock.Earliest()
		again := n.actionVerdict(context.WithoutCancel(ctx), c, sent, n.Do(context.WithoutCancel(ctx), id.Shard(), []ledger.Command{c})[0])
		if again.TaskID == "" { // the command failed; keep the previous verdict
			return v
		}
		v = again
	}
	return v
}

// awaitStateChange waits until the task leaves the given state, and reports whether it did. It watches the
// local replica if there is one. The wait ends when the node starts to drain, because a stop waits for the declaration.
func (n *Tasks) awaitStateChange(ctx context.Context, id ledger.TaskID, from string) bool {
	m := n.TaskShard(id.Shard())
	if m == nil {
		return n.pollStateChange(ctx, id, from, n.Leaving)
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
		case <-n.Leaving:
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
