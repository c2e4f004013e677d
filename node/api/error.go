package api

import (
	"fmt"
	"strings"
)

// Retry indicates whether a failed request can be retried.
type Retry string

// Retry policies.
const (
	RetryNo      Retry = "no"       // the same request will fail again
	RetrySameKey Retry = "same_key" // the outcome is unknown; retry with the same idempotency key (or epoch)
	RetryLater   Retry = "later"    // the request had no effect; retry after a delay
)

// Error is an API error. It is RFC 9457 problem JSON, extended with a layer (1 to 7), a stable
// snake_case code and a retry policy.
type Error struct {
	Type   string `json:"type"`   // URI reference: "https://quorate.dev/problems/" + code
	Title  string `json:"title"`  // the code with spaces instead of underscores
	Status int    `json:"status"` // HTTP status
	Detail string `json:"detail,omitempty"`
	Layer  int    `json:"layer"`
	Code   string `json:"code"`
	Retry  Retry  `json:"retry"`
	Hint   string `json:"hint,omitempty"`           // suggested fix
	Task   string `json:"task_id,omitempty"`        // affected task, if any
	State  string `json:"state,omitempty"`          // the task's state, if it explains the error
	After  int    `json:"retry_after_ms,omitempty"` // with RetryLater, the delay in milliseconds

	Original string `json:"original_handoff_id,omitempty"` // with code duplicate, the open handoff
	Caller   string `json:"caller,omitempty"`              // with code agent_not_yours, the name of the caller's token

	// SpareKey comes with status 507 if the task's idempotency key starts with "auto-" and another shard has space. A client may
	// submit the task with it instead, if it generated the key and no earlier attempt can have stored the task.
	SpareKey string `json:"spare_key,omitempty"`
}

// layerNames is indexed by layer number; index 0 is unused.
var layerNames = [8]string{"", "execution", "communication", "discovery", "session", "coordination", "verification", "governance"}

// LayerName returns the name of a layer of the Agent OSI Model.
func LayerName(layer int) string {
	if layer < 1 || layer > 7 {
		return "unknown"
	}
	return layerNames[layer]
}

// Errorf returns a new Error. Its type and title are derived from code.
func Errorf(status, layer int, code string, retry Retry, format string, args ...any) *Error {
	return &Error{
		Type: "https://quorate.dev/problems/" + code, Title: strings.ReplaceAll(code, "_", " "),
		Status: status, Layer: layer, Code: code, Retry: retry, Detail: fmt.Sprintf(format, args...),
	}
}

// WithHint sets the hint of e and returns e.
func (e *Error) WithHint(format string, args ...any) *Error {
	e.Hint = fmt.Sprintf(format, args...)
	return e
}

// Error formats e as "L5 coordination: stale_lease: detail (hint)".
func (e *Error) Error() string {
	s := fmt.Sprintf("L%d %s: %s: %s", e.Layer, LayerName(e.Layer), e.Code, e.Detail)
	if e.Hint != "" {
		s += " (" + e.Hint + ")"
	}
	return s
}

// SplitCapability parses "action:target". Both parts must be non-empty. The target may contain
// colons.
func SplitCapability(s string) (action, target string, err error) {
	action, target, ok := strings.Cut(s, ":")
	if !ok || action == "" || target == "" {
		return "", "", fmt.Errorf("capability %q is not ACTION:TARGET", s)
	}
	return action, target, nil
}
