package a2a

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/a2awire"
)

// pendingInput returns the agent's pending input request, or "" if there is none.
func pendingInput(t *api.Task) string {
	var a a2awire.InputRequest
	if len(t.Progress) == 0 || t.Progress[0] != '{' || json.Unmarshal(t.Progress, &a) != nil {
		return ""
	}
	return a.Question
}

// rejectedBy is the error prefix of a task whose approval was denied.
const rejectedBy = "rejected by "

// statusOf maps a task's state to an A2A status, with an explanatory message where needed.
func statusOf(t *api.Task) a2awire.Status {
	at := t.UpdatedAt
	s := a2awire.Status{State: a2awire.StateWorking, Timestamp: &at}
	say := ""
	switch t.State {
	case "submitted", "ready":
		s.State = a2awire.StateSubmitted
	case "awaiting_approval":
		s.State, say = a2awire.StateAuth, "This task needs approval by a person: quorate task approve "+t.TaskID
	case "unknown":
		if t.VerifyTaskID == "" {
			s.State, say = a2awire.StateAuth, "The outcome of this task is unknown; do not resend it. A person must check it and run: quorate task resolve "+t.TaskID
		}
	case "completed":
		s.State = a2awire.StateCompleted
	case "failed", "timed_out", "rolled_back":
		s.State, say = a2awire.StateFailed, cmp.Or(t.LastError, strings.ReplaceAll(t.State, "_", " "))
	case "cancelled":
		if s.State, say = a2awire.StateCanceled, t.LastError; strings.HasPrefix(t.LastError, rejectedBy) {
			s.State = a2awire.StateRejected
		}
	case "running":
		if say = pendingInput(t); say != "" {
			s.State = a2awire.StateInput
		}
	}
	if len(t.Gate) > 0 && t.LastError != "" && t.CompletedAt == nil && s.State != a2awire.StateInput { // such as the gate's reason
		say = strings.TrimSpace("The last attempt was not accepted: " + t.LastError + "\n" + say)
	}
	if say != "" {
		s.Message = &a2awire.Message{MessageID: t.TaskID + "-" + t.State, ContextID: a2awire.ContextOf(t), TaskID: t.TaskID, Role: a2awire.RoleAgent, Parts: []a2awire.Part{a2awire.TextPart(say)}}
	}
	return s
}

// artifacts returns a task's result as A2A artifacts, or nil if it has no result.
func artifacts(t *api.Task) []a2awire.Artifact {
	if t.State != "completed" || len(t.Result) == 0 || bytes.Equal(t.Result, []byte("null")) {
		return nil
	}
	return []a2awire.Artifact{{ID: "result", Name: "result", Parts: []a2awire.Part{a2awire.PartOf(t.Result)}}}
}

// render converts t to an A2A task. messages limits the history length; nil means no limit.
func render(t *api.Task, messages *int) *a2awire.Task {
	out := &a2awire.Task{ID: t.TaskID, ContextID: a2awire.ContextOf(t), Status: statusOf(t), Artifacts: artifacts(t), Metadata: map[string]string{"skill": t.Action + ":" + t.Target}}
	if messages == nil || *messages > 0 {
		out.History = a2awire.History(t)
	}
	return out
}
