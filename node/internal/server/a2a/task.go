package a2a

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/cause"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/spec"
)

// pendingInput returns the agent's pending input request. Its Question is empty if there is none.
func pendingInput(t *api.Task) (in inputRequest) {
	_ = json.Unmarshal(t.Progress, &in) // progress may be any JSON
	return in
}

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
		if t.State == "rolled_back" && t.UndoCause == "cancelled" {
			s.State = a2awire.StateCanceled
		}
	case "rolling_back":
		if t.UndoCause != "" {
			say = "The task has stopped, and its steps are being undone."
		}
	case "cancelled":
		s.State, say = a2awire.StateCanceled, t.LastError
		if cause.Rejected.Matches(t.CauseCode, t.LastError) {
			s.State = a2awire.StateRejected
		}
	case "running", "assigned":
		if in := pendingInput(t); in.Question != "" && t.State == "running" {
			if s.State, say = a2awire.StateInput, in.Question; in.Millis != 0 {
				s.Message = statusMessage(t, fmt.Sprintf("%s-%d", in.Step, in.Millis), a2awire.TextPart(say), a2awire.PartOf(t.Progress))
				return s
			}
		} else if s.Message = progressMessage(t); s.Message != nil {
			return s
		}
	}
	if len(t.Gate) > 0 && t.LastError != "" && t.CompletedAt == nil && s.State != a2awire.StateInput { // such as the gate's reason
		say = strings.TrimSpace("The last attempt was not accepted: " + t.LastError + "\n" + say)
	}
	if t.Evicted && t.Pruned {
		say = "The task has finished, but its result was pruned for lack of disk space."
	}
	if say != "" {
		s.Message = statusMessage(t, t.State, a2awire.TextPart(say))
	}
	return s
}

// statusMessage returns a message about t. Messages of one task with different content need different suffixes.
func statusMessage(t *api.Task, suffix string, parts ...a2awire.Part) *a2awire.Message {
	return &a2awire.Message{MessageID: t.TaskID + "-" + suffix, ContextID: a2awire.ContextOf(t), TaskID: t.TaskID, Role: a2awire.RoleAgent, Parts: parts}
}

// progressMessage returns the agent's last progress report as text, followed by its data unless it is a string. It returns nil if there is none.
func progressMessage(t *api.Task) *a2awire.Message {
	says := spec.ProgressText(t.Progress)
	if says == "" {
		return nil
	}
	sum := sha256.Sum256(t.Progress)
	m := statusMessage(t, "progress-"+hex.EncodeToString(sum[:8]), a2awire.TextPart(says))
	if p := a2awire.PartOf(t.Progress); p.Data != nil {
		m.Parts = append(m.Parts, p)
	}
	return m
}

// statusMark returns a value that changes whenever a client must be told of the status.
func statusMark(s *a2awire.Status) string {
	mark := s.State + "\x00" + statusText(s)
	if s.Message != nil && len(s.Message.Parts) > 1 {
		mark += "\x00" + s.Message.MessageID
	}
	return mark
}

// artifacts returns a task's result as A2A artifacts, or nil if it has no result.
func artifacts(t *api.Task) []a2awire.Artifact {
	if t.State != "completed" || len(t.Result) == 0 || bytes.Equal(t.Result, []byte("null")) {
		return nil
	}
	if m := directMessage(t); m != nil {
		return []a2awire.Artifact{{ID: "result", Name: "result", Parts: m.Parts, Metadata: m.Metadata}}
	}
	var own struct {
		Artifacts []a2awire.Artifact `json:"artifacts"`
	}
	malformed := func(a a2awire.Artifact) bool { return a.ID == "" || a2awire.CheckParts(a.Parts) != nil }
	if fastjson.Strict(t.Result, &own) == nil && len(own.Artifacts) > 0 && !slices.ContainsFunc(own.Artifacts, malformed) {
		return own.Artifacts
	}
	return []a2awire.Artifact{{ID: "result", Name: "result", Parts: []a2awire.Part{a2awire.PartOf(t.Result)}}}
}

// directMessage returns the result of a completed task if that is an agent's A2A message, and otherwise nil.
func directMessage(t *api.Task) *a2awire.Message {
	var m a2awire.Message
	if t.State != "completed" || fastjson.Strict(t.Result, &m) != nil || m.Role != a2awire.RoleAgent || a2awire.CheckParts(m.Parts) != nil {
		return nil
	}
	m.MessageID, m.ContextID, m.TaskID = t.TaskID+"-result", a2awire.ContextOf(t), t.TaskID
	return &m
}

// render converts t to an A2A task without a history.
func render(t *api.Task) *a2awire.Task {
	return &a2awire.Task{ID: t.TaskID, ContextID: a2awire.ContextOf(t), Status: statusOf(t), Artifacts: artifacts(t), Metadata: map[string]string{"skill": t.Action + ":" + t.Target}}
}
