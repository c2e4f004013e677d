package proxy

// An approval permits one call, and a client cannot say which approval it means: it just repeats the call, perhaps at
// another node. All identical calls for one task therefore form a series. Its actions share a session ID, by which a
// node finds the latest. The idempotency key of each action derives from the ID of the one before.
//
// Invariants:
//   - Concurrent calls derive the same key, so they share one request for approval.
//   - The ledger leases an approved action to one instance ID, and each call has its own.
//   - A series continues only after an action that has ended. It stops at a rejection, and at an
//     exactly_once action whose outcome is unknown. If a person confirms that effect, the next call is told so.
//   - Without approvals, a task's series also stops at a success. A retry of the task or of a step cannot be told from
//     a planned repetition.
//   - Session IDs and keys are MACs. They outlast an erasure, and must not confirm a guess of the arguments.
//   - A series outlasts a restore, but an approval from the backup permits no call that may have been made since.

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/stable"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

const (
	maxSeriesSteps = 256             // actions that one call passes over
	inUseWait      = 2 * time.Second // for an identical call to end or to return its approval
)

// anyVerifier lets a rule raise the action to exactly_once. A person then resolves an unknown outcome.
var anyVerifier = json.RawMessage(`{"person":"*"}`)

// seriesName returns a name that only this cluster can derive from parts.
func seriesName(key []byte, parts ...string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write(stable.Appendf(nil, "tool call %q", parts))
	return instancePrefix + hex.EncodeToString(mac.Sum(nil)[:16])
}

// series returns the session ID of the calls that may use each other's approval.
func (t *toolCall) series(ctx context.Context, key []byte, action *api.ActionRequest) string {
	c := t.call
	arguments := text.Digest(c.message.Arguments) // the input may be masked
	parts := []string{action.FleetID, c.name, c.of.Origin, c.place.escaped, withoutToken(c.in.URL.RawQuery, c.token), action.Target, string(arguments[:])}
	if len(t.creators) != 1 { // otherwise the task's next holder may use the approval
		parts = append(parts, api.CallerOf(ctx).Name, c.in.Header.Get(agentHeader))
	}
	if c.addsCustomer { // one customer's call must not use another's approval
		parts = append(parts, customerHeader, c.namedCustomer)
	}
	return seriesName(key, append(parts, t.creators...)...)
}

// declareInSeries takes the lease of the series' open action, which it creates if there is none.
func (t *toolCall) declareInSeries(ctx context.Context, action api.ActionRequest) error {
	n := t.call.n
	key, err := n.deriveKey(ctx, "tool calls")
	if err != nil {
		return err
	}
	t.keyed = true
	action.SessionID = t.series(ctx, key, &action)
	action.Verify = anyVerifier
	action.IdempotencyKey = seriesName(key, action.SessionID, "")
	approvals, _ := n.tasks.ApprovalsFor(ctx, &action) // the declaration repeats a refusal
	latest, err := n.tasks.Tasks(ctx, api.TaskFilter{FleetID: action.FleetID, SessionID: action.SessionID, Last: 1, Brief: true})
	if err != nil {
		return err
	}
	if len(latest.Tasks) > 0 && latest.Tasks[0].IdempotencyKey != "" {
		action.IdempotencyKey = latest.Tasks[0].IdempotencyKey
	}
	confirmed := "" // the action before, if a person has found that it had its effect
	for range maxSeriesSteps {
		v := t.declareKeyed(ctx, action)
		if v.Decision == api.DecisionInProgress && approvals > 0 {
			waiting := action
			waiting.WaitSeconds = inUseWait.Seconds()
			v = t.declareKeyed(ctx, waiting)
		}
		if confirmed != "" && (v.Decision == api.DecisionGo || v.Decision == api.DecisionWait) {
			return t.reportConfirmed(ctx, confirmed, v)
		}
		if v.Decision == api.DecisionGo {
			return t.checkLeased(ctx, approvals)
		}
		if err := t.obstacle(ctx, v, approvals); err != nil {
			return err
		}
		if confirmed, err = t.confirmedByPerson(ctx, v); err != nil {
			return err
		}
		action.IdempotencyKey = seriesName(key, action.SessionID, v.TaskID)
	}
	return problem.CallsFull.Errorf("more than %d identical calls are in progress", maxSeriesSteps).WithHint("call again shortly")
}

// declareKeyed is declare for an action of a series. A stored tool call with its key has the same arguments, but another
// input if the credential's masked arguments have changed since.
func (t *toolCall) declareKeyed(ctx context.Context, action api.ActionRequest) api.ActionVerdict {
	v := t.declare(ctx, action)
	if v.Error == nil || v.Error.Code != ledger.KeyReused.String() {
		return v
	}
	stored, err := t.call.n.tasks.Task(ctx, v.TaskID, 0)
	if err != nil && !isGone(err) {
		return api.ActionVerdict{Decision: api.DecisionRefused, Error: problem.From(err)}
	}
	sameCall := stored.ToolCall || text.Digest(stored.Input) == text.Digest(t.call.message.Arguments) // older calls are not marked
	if !sameCall || len(stored.Input) == 0 {
		return v
	}
	action.Input = stored.Input
	return t.declare(ctx, action)
}

// confirmedByPerson returns the ID of an action that a person has resolved as completed, or "" for any other.
func (t *toolCall) confirmedByPerson(ctx context.Context, v api.ActionVerdict) (string, error) {
	if v.Decision != api.DecisionDone || v.Evicted || bytes.Contains(v.Result, []byte(resultTypeKey)) {
		return "", nil
	}
	stored, err := t.call.n.tasks.Task(ctx, v.TaskID, 0)
	if err != nil || stored.Erased { // an erasure deletes the proxy's result too
		return "", err
	}
	return v.TaskID, nil
}

// reportConfirmed tells a caller once that its earlier call has succeeded, and ends the action that it has just declared.
func (t *toolCall) reportConfirmed(ctx context.Context, earlier string, next api.ActionVerdict) (err error) {
	detail := "an identical call (task " + earlier + "), whose response was lost, has had its effect"
	reason := "the call was not sent, because " + detail
	if next.Decision == api.DecisionGo {
		err = t.settle(ctx, toolEnding{notDone: true, final: true, reason: reason})
	} else {
		_, err = t.call.n.tasks.Cancel(ctx, next.TaskID, reason)
	}
	if err != nil {
		return err
	}
	return problem.CallNotAllowed.TaskErrorf(earlier, "%s", detail).WithHint("treat that call as successful; call again only if you want the effect a second time")
}

// obstacle returns why an action that the call has not leased stops the series, or nil.
func (t *toolCall) obstacle(ctx context.Context, v api.ActionVerdict, approvals int) error {
	refuse := func(retry api.Retry, detail, hint string) *api.Error {
		e := problem.CallNotAllowed.TaskErrorf(v.TaskID, "%s", detail).WithHint("%s", hint)
		e.State = v.State
		e.Retry = retry
		return e
	}
	state, _ := ledger.ParseState(v.State) // an unknown state is not terminal
	switch {
	case v.Decision == api.DecisionWait:
		if err := t.noteRequest(ctx, v.TaskID); err != nil {
			return err
		}
		return refuse(api.RetryLater,
			fmt.Sprintf("%s:%s needs a person's approval, which task %s requests%s", t.call.name, t.call.message.Name, v.TaskID, t.describeApproval(ctx, v.TaskID)),
			fmt.Sprintf("ask an approver who is not behind this work to run `quorate task approve %s`, then call again with exactly the same arguments; an approval permits one call", v.TaskID))
	case v.Decision == api.DecisionInProgress && approvals > 0:
		return refuse(api.RetryLater, "an identical call is using the approval of task "+v.TaskID,
			"wait for its result; if you need a second call, call again afterwards to request another approval")
	case v.Decision == api.DecisionInProgress: // its outcome may become unknown
		return refuse(api.RetryLater, fmt.Sprintf("an identical call (task %s) is in progress, and the rules forbid repeating it blindly", v.TaskID),
			"wait for its result; if you need a second call, call again afterwards")
	case v.Decision == api.DecisionUnknown:
		return refuse(api.RetryNo, fmt.Sprintf("an identical call (task %s) may have had its effect, and the rules forbid repeating it blindly", v.TaskID),
			fmt.Sprintf("ask a person to check, and to run `quorate task resolve %s --as completed|not-done --evidence TEXT`", v.TaskID))
	case v.Decision == api.DecisionDone && approvals == 0 && len(t.creators) == 1:
		return refuse(api.RetryNo, fmt.Sprintf("an identical call (task %s) has had its effect, and the rules allow it once in each task", v.TaskID),
			"treat that call as successful; a planned repetition needs different arguments, or its own task")
	case v.Error != nil && v.Error.Code == ledger.KeyReused.String():
		return nil
	case state == ledger.StateCancelled:
		stored, err := t.call.n.tasks.Task(ctx, v.TaskID, 0)
		if err != nil && !isGone(err) {
			return err
		}
		if err := t.noteDecision(ctx, v.TaskID); err != nil {
			return err
		}
		if cause.Rejected.Matches(stored.CauseCode, stored.LastError) {
			return refuse(api.RetryNo, fmt.Sprintf("the request for this call (task %s) was %s", v.TaskID, stored.LastError),
				fmt.Sprintf("do not try another way to do it, and tell your user; `quorate task retry %s` requests the approval again", v.TaskID))
		}
	case !state.Terminal():
		return refusalOf(v)
	}
	return nil
}

// describeApproval returns the rules' messages and the approvers that they name, or "" if the task cannot be read.
func (t *toolCall) describeApproval(ctx context.Context, task string) string {
	n := t.call.n
	id, _ := ledger.ParseTaskID(task) // a node has rendered it
	var reasons []string
	if n.TaskShard(id.Shard()) != nil && n.WaitCaughtUp(ctx, id.Shard()) == nil {
		for _, c := range n.tasks.Controls(ctx, id) {
			if c.Verdict == api.ControlRequireApproval {
				reasons = append(reasons, strings.TrimSpace(c.Control+" "+c.Name)+": "+c.Detail)
			}
		}
	}
	if len(reasons) == 0 {
		stored, err := n.tasks.Task(ctx, task, 0)
		if err != nil {
			return ""
		}
		reasons = append(reasons, fmt.Sprintf("approval: %d of %d, required by rule %s", len(stored.ApprovedBy), stored.ApproversNeeded, stored.Rule))
	}
	return " (" + strings.Join(reasons, "; ") + ")"
}

// checkLeased gives up an action that has passed fewer controls than a new one would. An agent can declare an equal
// action itself, without the creator, and the creator may have gained a data class since the first call.
// It also gives up an action whose approval may have been used.
func (t *toolCall) checkLeased(ctx context.Context, approvals int) error {
	stored, err := t.call.n.tasks.Task(ctx, t.task, 0)
	maybeUsed := false
	if err == nil {
		maybeUsed, err = t.call.n.approvedBeforeRestore(ctx, &stored)
	}
	if err == nil && len(stored.ApprovedBy) > 0 {
		err = t.noteDecision(ctx, t.task)
	}
	if err != nil {
		_ = t.settle(ctx, toolEnding{notDone: true, reason: "the call was not sent"}) // or else its lease expires
		return err
	}
	hasCreator := len(t.creators) != 1 || stored.Provenance != nil && slices.Contains(stored.Provenance.Ancestors, t.creators[0])
	var reason string
	switch {
	case !hasCreator || len(stored.ApprovedBy) < approvals:
		reason = "was requested under other controls than this call has"
	case maybeUsed:
		reason = "was approved before the cluster was restored, and that approval may have been used"
	default:
		return nil
	}
	if err := t.settle(ctx, toolEnding{notDone: true, final: true, reason: "it " + reason}); err != nil {
		return err
	}
	return problem.ActionEnded.TaskErrorf(t.task, "task %s %s", t.task, reason).WithHint("call again to make a new request")
}

// approvedBeforeRestore reports whether a lost history can have used an action's approval. An exactly_once action is
// exempt, because the ledger has had it verified.
func (n *Proxy) approvedBeforeRestore(ctx context.Context, action *api.Task) (bool, error) {
	if len(action.ApprovedBy) == 0 || api.ExactlyOnce(action.Guarantee) {
		return false, nil
	}
	id, _ := ledger.ParseTaskID(action.TaskID) // a node has rendered it
	lostUntil, err := route.LastLoss(ctx, n.Router, id.Shard())
	return action.ApprovedBy[len(action.ApprovedBy)-1].At.UnixMilli() < lostUntil, err
}
