package health

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/node/api"
)

func waitsForToolApproval(t *api.Task) bool {
	return t.State == "submitted" && len(t.ToolRequests) > 0
}

// whyToolUnapproved explains a task that waits for the approval of its tool calls.
func (n *Health) whyToolUnapproved(ctx context.Context, w *api.Why, t *api.Task) {
	w.Summary = "waits for the approval of a tool call, without a worker or an attempt"
	shown := t.ToolRequests[:min(len(t.ToolRequests), maxAwaitedShown)]
	for _, id := range shown {
		if request, err := n.tasks.Task(ctx, id, 0); err == nil { // on error, omit the detail
			var own api.Why
			whyUnapproved(&own, &request)
			w.Details = append(w.Details, request.Action+":"+request.Target+" "+own.Summary)
		}
		w.Details = append(w.Details, "see its arguments: quorate task get "+id, "quorate task approve "+id)
	}
	if more := len(t.ToolRequests) - len(shown); more > 0 {
		w.Details = append(w.Details, fmt.Sprintf("and %d more", more))
	}
}

// whyListening explains a command that may have finished its work but cannot exit.
func (n *Health) whyListening(ctx context.Context, w *api.Why, t *api.Task) {
	if n.HasMCPStream != nil && n.HasMCPStream(ctx, t.AgentID, t.TaskID) {
		w.Details = append(w.Details, "its agent holds an open MCP stream, which keeps a Node.js command from exiting; "+
			"if the command has finished its work, end its script with `await client.close()`")
	}
}
