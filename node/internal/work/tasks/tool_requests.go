package tasks

// The credential proxy declares an action for a tool call that needs approval. Only a later call for the same task can
// use that request, so it is cancelled once the task has finished.

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// ToolCallPrefix begins the instance IDs and session IDs of the actions that stand for tool calls.
const ToolCallPrefix = "tool-call-"

// IsToolCall reports whether a task stands for a tool call that has started. Its agent does not work on it.
func IsToolCall(t *api.Task) bool {
	return t.SelfLeased && strings.HasPrefix(t.InstanceID, ToolCallPrefix)
}

// errToolCallRetry refuses a retry after which the task would wait forever.
func errToolCallRetry(id ledger.TaskID, t *api.Task) error {
	state, _ := ledger.ParseState(t.State) // a node has rendered it
	return problem.Refused(ledger.Outcome{Code: ledger.BadState, State: state}, id).
		WithHint("it records an MCP tool call, which only its caller can repeat; retry the task that made the call")
}

// CancelUnusedToolRequest cancels t if it is such a request and its task has finished. It reports whether it did.
func (n *Tasks) CancelUnusedToolRequest(ctx context.Context, t *api.Task) (bool, error) {
	waits := t.State == ledger.StateAwaitingApproval.String() || t.State == ledger.StateReady.String()
	if !waits || !t.SelfLeased || !strings.HasPrefix(t.SessionID, ToolCallPrefix) || t.Provenance == nil || len(t.Provenance.Ancestors) == 0 {
		return false, nil
	}
	ancestors := parseIDs(t.Provenance.Ancestors)
	creator, err := n.readTask(ctx, ancestors[len(ancestors)-1])
	if state, _ := ledger.ParseState(creator.State); !isNotFound(err) && !state.Terminal() { // an error leaves no state
		return false, err
	}
	_, err = n.Cancel(ctx, t.TaskID, "the task that requested this tool call has finished")
	return err == nil, err
}

// refuseUnusedToolRequest cancels a request that no call can use, and returns the error for its approver.
func (n *Tasks) refuseUnusedToolRequest(ctx context.Context, id ledger.TaskID, t *api.Task) error {
	if cancelled, err := n.CancelUnusedToolRequest(ctx, t); !cancelled {
		return err
	}
	caller := t.Provenance.Ancestors[len(t.Provenance.Ancestors)-1]
	e := problem.Refused(ledger.Outcome{Code: ledger.BadState, State: ledger.StateCancelled}, id)
	e.Layer = 7
	e.Detail = "no call can use this approval, because task " + caller + ", which requested it, has finished"
	return e.WithHint("run that task again and approve its new request; a task waits for an approval if its handler raises the tool's error")
}

// NoteToolRequest stores a request with the task that has made it, or removes a decided one; see [task.NoteToolRequest].
// It reports whether any retryable failure of the caller's attempt now becomes a wait.
func (n *Tasks) NoteToolRequest(ctx context.Context, caller, request string, decided bool) (waits bool, _ error) {
	if n.FormatOf(spec.ControlShard) < ledger.Format7 {
		return false, nil
	}
	ids := parseIDs([]string{caller, request})
	t, err := n.readTask(ctx, ids[0])
	if err != nil {
		return false, err
	}
	if stored := slices.Contains(t.ToolRequests, request); stored == decided {
		a := n.Do(ctx, ids[0].Shard(), []ledger.Command{&task.NoteToolRequest{ID: ids[0], Request: ids[1], Decided: decided}})[0]
		if a.Err != nil || a.Outcome.Code != ledger.OK { // the attempt may have ended
			return false, a.Err
		}
	}
	return !decided && !api.ExactlyOnce(t.Guarantee), nil
}

// toolCall holds the facts about an action that only the proxy can supply. It is zero for any other task.
type toolCall struct {
	kind    task.ToolCall
	context json.RawMessage // the encrypted arguments, if the input is masked
}

type toolCallKey struct{}

// WithToolCall returns a context whose actions stand for a tool call. unmasked holds the call's arguments if the
// action's input lacks some, and is nil otherwise.
func (n *Tasks) WithToolCall(ctx context.Context, kind task.ToolCall, unmasked json.RawMessage) (_ context.Context, err error) {
	if n.FormatOf(spec.ControlShard) < ledger.Format7 { // no credential masks arguments yet
		return ctx, nil
	}
	call := toolCall{kind: kind}
	if unmasked != nil {
		call.context, err = n.rules.EncryptArguments(ctx, unmasked)
	}
	return context.WithValue(ctx, toolCallKey{}, call), err
}
