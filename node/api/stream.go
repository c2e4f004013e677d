package api

import (
	"encoding/json"
	"time"
)

// Limits of token streams and tickets. A step's text is limited like its value.
const (
	MaxOpenStreams   = 64 // unfinished steps of one attempt that have sent text
	DefaultTicketTTL = 15 * time.Minute
	MaxTicketTTL     = 24 * time.Hour
)

// Types of a [StreamEvent].
const (
	StreamEventText     = "text"     // more text of a step
	StreamEventReset    = "reset"    // discard the text of a step, which runs again or has failed
	StreamEventStep     = "step"     // a step was opened or has finished
	StreamEventQuestion = "question" // a question awaits its answer
	StreamEventEnd      = "end"      // the task has finished
	StreamEventValues   = "values"   // all published values, as one object; only for [TicketScopeProgress]
)

// StreamEvent is one event of a task's stream.
type StreamEvent struct {
	ID   string `json:"id"` // resumes the stream after this event, at any node
	Type string `json:"event"`
	// Name is the name of the step that the event is about. It is empty for the end.
	Name string     `json:"name,omitempty"`
	Text string     `json:"text,omitempty"`
	Step *Step      `json:"step,omitempty"` // for a step or a question
	End  *StreamEnd `json:"end,omitempty"`
}

// StreamText is the data of a text or reset event.
type StreamText struct {
	Step string `json:"step"`
	Text string `json:"text,omitempty"`
}

// StreamEnd is the data of an end event.
type StreamEnd struct {
	State  string          `json:"state" schema:"TaskState"`
	Result json.RawMessage `json:"result,omitempty"`
	Error  string          `json:"error,omitempty"`
}

// FileUpload names the lease under which a file is stored, and the file's media type.
type FileUpload struct {
	AgentID     string
	Epoch       uint64
	ContentType string // default application/octet-stream
}

// TicketScopeProgress limits a [Ticket] to the task's streamed text, published values and final state.
const TicketScopeProgress = "progress"

// TicketRequest asks for a [Ticket].
type TicketRequest struct {
	TTLSeconds float64 `json:"ttl_seconds,omitempty" doc:"Lifetime; default 900, at most 86400"`
	Origin     string  `json:"origin,omitempty" doc:"The web origin whose pages may use the ticket, such as https://app.example.com; default none"`
	Scope      string  `json:"scope,omitempty" enum:"progress" doc:"progress reads only streamed text, published values and the final state. Without a scope, the ticket also reads steps, questions, files and the result. Ledger format 9"`
}

// Ticket lets its bearer read one task's stream and files without a token, or only the part that its scope names.
type Ticket struct {
	URL       string    `json:"url" doc:"The task's stream at the responding node. For a file, replace /stream with /files/NAME"`
	Ticket    string    `json:"ticket" doc:"The URL's ticket parameter, which is valid at every node"`
	ExpiresAt time.Time `json:"expires_at"`
	Scope     string    `json:"scope,omitempty" enum:"progress" doc:"Absent for a ticket without a scope"`
}
