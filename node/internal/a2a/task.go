package a2a

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"github.com/quorate/quorate/node/api"
)

// contextOf is a task's context: the session, or the task alone.
func contextOf(t *api.Task) string { return cmp.Or(t.SessionID, t.TaskID) }

// asking is what an agent reports as its progress to ask for input.
type asking struct {
	Question string `json:"input_required"`
}

// question is what a task's agent waits to be told; empty: nothing.
func question(t *api.Task) string {
	var a asking
	if len(t.Progress) == 0 || t.Progress[0] != '{' || json.Unmarshal(t.Progress, &a) != nil {
		return ""
	}
	return a.Question
}

// rejectedBy begins the error of a task whose approval was refused.
const rejectedBy = "rejected by "

// statusOf is a task's state in the protocol's words, with what there is to say about it.
func statusOf(t *api.Task) status {
	at := t.UpdatedAt
	s := status{State: stateWorking, Timestamp: &at}
	say := ""
	switch t.State {
	case "submitted", "ready":
		s.State = stateSubmitted
	case "awaiting_approval":
		s.State, say = stateAuth, "A person has to approve this task first: quorate task approve "+t.TaskID
	case "unknown":
		if t.VerifyTaskID == "" {
			s.State, say = stateAuth, "It is not known whether this happened: do not send it again. A person has to check and run: quorate task resolve "+t.TaskID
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
		if say = question(t); say != "" {
			s.State = stateInput
		}
	}
	if say != "" {
		s.Message = &message{MessageID: t.TaskID + "-" + t.State, ContextID: contextOf(t), TaskID: t.TaskID, Role: roleAgent, Parts: []part{textPart(say)}}
	}
	return s
}

// artifacts are a task's result; none: it has no result.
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

// render shows a task with so many of its messages at most; nil: all.
func render(t *api.Task, messages *int) *task {
	out := &task{ID: t.TaskID, ContextID: contextOf(t), Status: statusOf(t), Artifacts: artifacts(t), Metadata: map[string]string{"skill": t.Action + ":" + t.Target}}
	if messages == nil || *messages > 0 {
		out.History = history(t)
	}
	return out
}
