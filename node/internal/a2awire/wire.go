package a2awire

import (
	"encoding/json"
	"time"
)

// Version is the supported A2A protocol version.
const Version = "1.0"

// Task states and message roles.
const (
	StateSubmitted = "TASK_STATE_SUBMITTED"
	StateWorking   = "TASK_STATE_WORKING"
	StateInput     = "TASK_STATE_INPUT_REQUIRED"
	StateAuth      = "TASK_STATE_AUTH_REQUIRED"
	StateCompleted = "TASK_STATE_COMPLETED"
	StateFailed    = "TASK_STATE_FAILED"
	StateCanceled  = "TASK_STATE_CANCELED"
	StateRejected  = "TASK_STATE_REJECTED"

	RoleUser  = "ROLE_USER"
	RoleAgent = "ROLE_AGENT"
)

// Part holds one of text, file content, a file URL or structured data.
type Part struct {
	Text      *string         `json:"text,omitempty"`
	Raw       *string         `json:"raw,omitempty"` // base64
	URL       *string         `json:"url,omitempty"`
	Data      json.RawMessage `json:"data,omitempty"`
	Metadata  json.RawMessage `json:"metadata,omitempty"`
	Filename  string          `json:"filename,omitempty"`
	MediaType string          `json:"mediaType,omitempty"`
}

// Message is one turn of a conversation.
type Message struct {
	MessageID  string          `json:"messageId"`
	ContextID  string          `json:"contextId,omitempty"`
	TaskID     string          `json:"taskId,omitempty"`
	Role       string          `json:"role"`
	Parts      []Part          `json:"parts"`
	Metadata   json.RawMessage `json:"metadata,omitempty"`
	Extensions []string        `json:"extensions,omitempty"`
	References []string        `json:"referenceTaskIds,omitempty"`
}

// Status is a task's state, with an optional explanation.
type Status struct {
	State     string     `json:"state"`
	Message   *Message   `json:"message,omitempty"`
	Timestamp *time.Time `json:"timestamp,omitempty"`
}

// Artifact is an output of a task.
type Artifact struct {
	ID    string `json:"artifactId"`
	Name  string `json:"name,omitempty"`
	Parts []Part `json:"parts"`

	Description string          `json:"description,omitempty"`
	Metadata    json.RawMessage `json:"metadata,omitempty"`
	Extensions  []string        `json:"extensions,omitempty"`
}

// Task is a unit of work at an agent.
type Task struct {
	ID        string     `json:"id"`
	ContextID string     `json:"contextId"`
	Status    Status     `json:"status"`
	Artifacts []Artifact `json:"artifacts,omitempty"`
	History   []Message  `json:"history,omitempty"`
	Metadata  any        `json:"metadata,omitempty"`
}

// Ended reports whether the state is terminal.
func (s *Status) Ended() bool {
	switch s.State {
	case StateCompleted, StateFailed, StateCanceled, StateRejected:
		return true
	}
	return false
}

// Interrupted reports whether the task is waiting for input or authorization.
func (s *Status) Interrupted() bool { return s.State == StateAuth || s.State == StateInput }

// Update is a stream event, with exactly one field set. A SendMessage response uses only Task or
// Message.
type Update struct {
	Task     *Task           `json:"task,omitempty"`
	Message  *Message        `json:"message,omitempty"`
	Status   *StatusUpdate   `json:"statusUpdate,omitempty"`
	Artifact *ArtifactUpdate `json:"artifactUpdate,omitempty"`
}

// StatusUpdate reports a change of a task's status.
type StatusUpdate struct {
	TaskID    string `json:"taskId"`
	ContextID string `json:"contextId"`
	Status    Status `json:"status"`
}

// ArtifactUpdate delivers an artifact.
type ArtifactUpdate struct {
	TaskID    string   `json:"taskId"`
	ContextID string   `json:"contextId"`
	Artifact  Artifact `json:"artifact"`
	LastChunk bool     `json:"lastChunk"`
}

// TextPart returns a plain-text part.
func TextPart(s string) Part { return Part{Text: &s, MediaType: "text/plain"} }

// PartOf converts a JSON string to a text part, and any other value to a data part.
func PartOf(b json.RawMessage) Part {
	if s := ""; json.Unmarshal(b, &s) == nil {
		return TextPart(s)
	}
	return Part{Data: b, MediaType: "application/json"}
}
