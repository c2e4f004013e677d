package api

import "encoding/json"

// Performance describes the command that an agent will run for an action. It is stored under
// "performs" in the action's context and is therefore part of the request. Approvers see it, and
// reusing the idempotency key with a different command is a conflict.
type Performance struct {
	Command       []string `json:"command" doc:"The command, with apparent secrets redacted"`
	CommandDigest string   `json:"command_digest,omitempty" doc:"Digest of the full command; set if anything was redacted"`
	StdinDigest   string   `json:"stdin_sha256,omitempty" doc:"Digest of the command's standard input, if any"`
}

// performs is the context key of a Performance.
const performs = "performs"

// In returns context with p added. If context is not an object or already has a "performs" key, it
// is nested under "context".
func (p Performance) In(context json.RawMessage) (json.RawMessage, error) {
	said := map[string]json.RawMessage{}
	if len(context) > 0 && json.Unmarshal(context, &said) != nil || said[performs] != nil {
		said = map[string]json.RawMessage{"context": context}
	}
	if said == nil { // the context was JSON null
		said = map[string]json.RawMessage{}
	}
	b, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	said[performs] = b
	return json.Marshal(said)
}

// PerformanceIn returns the Performance in context and reports whether there is one.
func PerformanceIn(context json.RawMessage) (p Performance, ok bool) {
	var said struct {
		Performs *Performance `json:"performs"`
	}
	if len(context) == 0 || json.Unmarshal(context, &said) != nil || said.Performs == nil || len(said.Performs.Command) == 0 {
		return p, false
	}
	return *said.Performs, true
}

// WithoutPerformance returns the context that was passed to [Performance.In].
func WithoutPerformance(context json.RawMessage) json.RawMessage {
	said := map[string]json.RawMessage{}
	if json.Unmarshal(context, &said) != nil || said[performs] == nil {
		return context
	}
	delete(said, performs)
	if own, ok := said["context"]; ok && len(said) == 1 {
		return own
	}
	if len(said) == 0 {
		return nil
	}
	b, err := json.Marshal(said)
	if err != nil {
		return context
	}
	return b
}
