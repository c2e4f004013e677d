package driver

import (
	"cmp"
	"encoding/json"
	"path/filepath"
	"strings"

	acp "github.com/coder/acp-go-sdk"

	"github.com/quorate/quorate/cmd/quorate/internal/crew/proc"
)

// maxACPCalls limits the unfinished tool calls that are remembered.
const maxACPCalls = 256

// acpCall is the latest description of a tool call.
type acpCall struct {
	kind  acp.ToolKind
	title string
	paths []string
	shown string // the last activity
}

// handle serves the agent's requests and notifications.
func (s *acpTurn) handle(method string, params json.RawMessage) (any, *acp.RequestError) {
	switch method {
	case acp.ClientMethodSessionRequestPermission:
		return s.permit(params)
	case acp.ClientMethodFsWriteTextFile:
		if s.agent.vendor == "opencode" { // it only previews an edit that it makes itself, and logs a stack trace if that fails
			return struct{}{}, nil
		}
	case acp.ClientMethodSessionUpdate:
		var n acp.SessionNotification
		// An update of an unknown kind is ignored, and so is one from a subagent's session.
		if json.Unmarshal(params, &n) == nil && (!s.prompted || n.SessionId == s.session) {
			s.update(&n)
		}
		return nil, nil
	}
	return nil, acp.NewMethodNotFound(method)
}

func (s *acpTurn) update(n *acp.SessionNotification) {
	switch u := &n.Update; {
	case u.UsageUpdate != nil:
		for _, meta := range []acp.Meta{n.Meta, u.UsageUpdate.Meta} {
			if at, ok := claudeACPReset(meta); ok {
				s.resetsAt = at
			}
		}
		if s.worked = s.worked || s.prompted && u.UsageUpdate.Used > 0; u.UsageUpdate.Cost != nil {
			s.cost.report(*u.UsageUpdate.Cost, s.prompted)
		}
	case !s.prompted: // replayed history
	case u.AgentMessageChunk != nil:
		s.addText(u.AgentMessageChunk)
	case u.AgentThoughtChunk != nil:
		s.worked = true
	case u.ToolCall != nil:
		c := u.ToolCall
		delete(s.calls, c.ToolCallId)
		s.track(acp.ToolCallUpdate{ToolCallId: c.ToolCallId, Kind: acp.PatchSet(c.Kind), Title: acp.PatchSet(c.Title), Status: acp.PatchSet(c.Status),
			Locations: acp.PatchSet(c.Locations), Content: acp.PatchSet(c.Content), RawInput: acp.PatchSet(c.RawInput)})
		s.worked, s.messageOver = true, true
	case u.ToolCallUpdate != nil:
		c := u.ToolCallUpdate
		if s.calls[c.ToolCallId] != nil {
			s.track(acp.ToolCallUpdate{ToolCallId: c.ToolCallId, Kind: c.Kind, Title: c.Title, Status: c.Status, Locations: c.Locations,
				Content: c.Content, RawInput: c.RawInput})
		}
	}
}

// addText extends the agent's message, or starts the next one.
func (s *acpTurn) addText(chunk *acp.SessionUpdateAgentMessageChunk) {
	if chunk.Content.Text == nil {
		return
	}
	if id := chunk.MessageId; id != nil && *id != s.messageID {
		s.messageID, s.messageOver = *id, true
	}
	text := chunk.Content.Text.Text
	retried := string(chunk.Meta["reset"]) == "true" // Gemini CLI repeats a response that was interrupted
	if s.messageOver = s.messageOver || retried; s.messageOver && strings.TrimSpace(text) != "" {
		s.messageLog.flush()
		s.message, s.messageOver = &proc.Tail{Max: MaxMessage}, false
	}
	s.worked = true
	_, _ = s.message.Write([]byte(text))
	_, _ = s.messageLog.Write([]byte(text))
}

// track applies an update to a tool call, and reports the call once it runs.
func (s *acpTurn) track(u acp.ToolCallUpdate) {
	c := s.merge(u)
	status, _ := u.Status.Value()
	if status != acp.ToolCallStatusPending && (c.shown == "" || status == acp.ToolCallStatusInProgress) {
		s.show(c)
	}
	if status == acp.ToolCallStatusCompleted || status == acp.ToolCallStatusFailed {
		delete(s.calls, u.ToolCallId)
	}
}

// merge applies an update to the description of a tool call.
func (s *acpTurn) merge(u acp.ToolCallUpdate) *acpCall {
	c := s.calls[u.ToolCallId]
	if c == nil {
		if c = new(acpCall); len(s.calls) >= maxACPCalls {
			clear(s.calls)
		}
		s.calls[u.ToolCallId] = c
	}
	// opencode asks about a path outside the worktree with the kind "other", whichever tool uses the path.
	if kind, _ := u.Kind.Value(); kind != "" && (kind != acp.ToolKindOther || s.agent.vendor != "opencode") {
		c.kind = kind
	}
	title, _ := u.Title.Value()
	c.title = cmp.Or(shortLine(title), c.title)
	if paths := toolCallPaths(u); len(paths) > 0 {
		c.paths = paths
	}
	return c
}

// show reports a tool call as the current activity.
func (s *acpTurn) show(c *acpCall) {
	if line := s.describe(c); line != c.shown {
		s.messageLog.flush()
		c.shown = line
		s.events.send(Event{Activity: line})
	}
}

// describe returns one line about a tool call.
func (s *acpTurn) describe(c *acpCall) string {
	verb := map[acp.ToolKind]string{acp.ToolKindRead: "Read", acp.ToolKindEdit: "Edit", acp.ToolKindDelete: "Delete", acp.ToolKindMove: "Move"}[c.kind]
	switch {
	case c.kind == acp.ToolKindExecute && !strings.HasPrefix(c.title, "Run "):
		return strings.TrimSpace("Run " + c.title)
	case verb == "" || len(c.paths) == 0:
		return cmp.Or(c.title, "Use a tool")
	}
	var names []string
	for _, path := range c.paths {
		names = append(names, strings.TrimPrefix(path, s.Dir+string(filepath.Separator)))
	}
	return shortLine(verb + " " + strings.Join(uniqueStrings(names), ", "))
}
