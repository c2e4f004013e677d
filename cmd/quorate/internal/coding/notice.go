package coding

import (
	"encoding/json"
	"strings"
)

// TakesNotice reports whether the response to e can carry text to the main conversation's model. It is
// true for only one of the two events of a tool call.
func (e *Event) TakesNotice() bool {
	afterOnly := e.Agent == Gemini || e.Agent == Cursor // they ignore context that is added before a call
	switch {
	case e.Subagent != "" || e.Agent == Antigravity:
		return false
	case e.Kind == Edit || e.Kind == Command || e.Kind == Tool:
		return !afterOnly
	case e.Kind == AfterEdit || e.Kind == AfterCommand:
		return afterOnly
	case e.Kind == Stop:
		return e.Agent != OpenCode && e.Agent != Cursor
	}
	return e.Kind == Prompt
}

// WithNotice adds text for the model to a response, which may be empty. At a stop, the agent continues so
// that the model reads the text. The event must take notices.
func (e *Event) WithNotice(response, text string) string {
	top := map[string]any{}
	_ = json.Unmarshal([]byte(response), &top) // an empty response has no fields
	specific, _ := top["hookSpecificOutput"].(map[string]any)
	if specific == nil {
		specific = map[string]any{"hookEventName": e.name}
	}
	into, field := specific, "additionalContext"
	switch {
	case e.Kind == Stop:
		top["decision"], into, field = "block", top, "reason"
	case e.Agent == Cursor:
		into, field = top, "additional_context"
	case specific["permissionDecision"] == "deny":
		field = "permissionDecisionReason"
	default:
		top["hookSpecificOutput"] = specific
	}
	before, _ := into[field].(string)
	into[field] = strings.TrimSpace(before + "\n" + text)
	return quote(top)
}
