package tasks

// The credential proxy declares an action for a tool call that needs approval. Only a later call for the same task can
// use that request, so it is cancelled once the task has finished.

import (
	"context"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// ToolCallPrefix begins the instance IDs and session IDs of the actions that stand for tool calls.
const ToolCallPrefix = "tool-call-"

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
