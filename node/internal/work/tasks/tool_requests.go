package tasks

// The credential proxy declares an action for a tool call that needs approval. Only a later call for the same task can
// use that request, so it is cancelled once the task has finished.

import (
	"context"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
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
