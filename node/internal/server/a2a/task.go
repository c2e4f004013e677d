package a2a

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// contextOf returns a task's A2A context ID: its session ID, or else its task ID.
func contextOf(t *api.Task) string { return cmp.Or(t.SessionID, t.TaskID) }

// inputRequest is the progress report with which an agent requests input.
type inputRequest struct {
	Question string `json:"input_required"`
}

// pendingInput returns the agent's pending input request, or "" if there is none.
func pendingInput(t *api.Task) string {
	var a inputRequest
	if len(t.Progress) == 0 || t.Progress[0] != '{' || json.Unmarshal(t.Progress, &a) != nil {
		return ""
	}
	return a.Question
}

// rejectedBy is the error prefix of a task whose approval was denied.
const rejectedBy = "rejected by "

// statusOf maps a task's state to an A2A status, with an explanatory message where needed.
func statusOf(t *api.Task) status {
	at := t.UpdatedAt
	s := status{State: stateWorking, Timestamp: &at}
	say := ""
	switch t.State {
	case "submitted", "ready":
		s.State = stateSubmitted
	case "awaiting_approval":
		s.State, say = stateAuth, "This task needs approval by a person: quorate task approve "+t.TaskID
	case "unknown":
		if t.VerifyTaskID == "" {
			s.State, say = stateAuth, "The outcome of this task is unknown; do not resend it. A person must check it and run: quorate task resolve "+t.TaskID
		}
	case "completed":
		s.State = stateCompleted
	case "failed", "timed_out", "rolled_back":
		s.State, say = stateFailed, cmp.Or(t.LastError, strings.ReplaceAll(t.State, "_", " "))
	case "cancelled":
		if s.State, say = stateCanceled, t.LastError; strings.HasPrefix(t.LastError, rejectedBy) {
			s.State = stateRejected
		}
	case "running":
		if say = pendingInput(t); say != "" {
			s.State = stateInput
		}
	}
	if say != "" {
		s.Message = &message{MessageID: t.TaskID + "-" + t.State, ContextID: contextOf(t), TaskID: t.TaskID, Role: roleAgent, Parts: []part{textPart(say)}}
	}
	return s
}

// artifacts returns a task's result as A2A artifacts, or nil if it has no result.
func artifacts(t *api.Task) []artifact {
	if t.State != "completed" || len(t.Result) == 0 || bytes.Equal(t.Result, []byte("null")) {
		return nil
	}
	p := part{Data: t.Result, MediaType: "application/json"}
	if s := ""; json.Unmarshal(t.Result, &s) == nil {
		p = textPart(s)
	}
	return []artifact{{ID: "result", Name: "result", Parts: []part{p}}}
}

// render converts t to an A2A task. messages limits the history length; nil means no limit.
func render(t *api.Task, messages *int) *task {
	out := &task{ID: t.TaskID, ContextID: contextOf(t), Status: statusOf(t), Artifacts: artifacts(t), Metadata: map[string]string{"skill": t.Action + ":" + t.Target}}
	if messages == nil || *messages > 0 {
		out.History = history(t)
	}
	return out
}
