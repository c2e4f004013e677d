package scriptmodel

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Request is one call of the model, with the whole conversation so far.
type Request struct {
	Account  string    `json:"account"` // the URL's first path element, which [Configure] sets to the agent's name
	Model    string    `json:"model"`
	Tools    []string  `json:"tools"`
	Messages []Message `json:"messages"`

	auxiliary bool // the agent wants a title or a classification, not the next step
	stream    bool
}

// The values of [Message.Role].
const (
	System    = "system"    // instructions from the agent or its hooks
	User      = "user"      // a prompt, or context that the agent added
	Assistant = "assistant" // the model's text
	Call      = "call"      // the model's tool call; Text holds its name and arguments
	Result    = "result"    // a tool's result
)

// Message is one part of a conversation.
type Message struct {
	Role string `json:"role"`
	Text string `json:"text"`
}

func (r *Request) add(role, text string) {
	if text != "" || role == Result {
		r.Messages = append(r.Messages, Message{role, text})
	}
}

// Reply is the model's response: an error, or text and at most one tool call.
type Reply struct {
	Text string `json:"text,omitempty"` // without a tool call, it ends the turn

	Shell string `json:"shell,omitempty"` // runs a command with the agent's shell tool
	Write string `json:"write,omitempty"` // creates this file with the agent's edit tool
	// Content is the text for Write.
	Content string `json:"content,omitempty"`
	// Tool calls any tool by the agent's name for it. Codex's MCP tools are "mcp__SERVER.TOOL".
	Tool  string `json:"tool,omitempty"`
	Input any    `json:"input,omitempty"` // an object; a string for Codex's apply_patch

	LimitSeconds int `json:"limit_seconds,omitempty"` // a usage limit that resets after this long
	Status       int `json:"status,omitempty"`        // an HTTP error, such as 401

	InputTokens  int `json:"input_tokens,omitempty"`
	OutputTokens int `json:"output_tokens,omitempty"`
}

func (r Reply) resetsAt() int64 { return time.Now().Unix() + int64(r.LimitSeconds) }

// call returns the reply's tool call in the terms of the agent that offered tools.
func (r Reply) call(tools []string) (name string, input any) {
	has := func(tool string) bool { return slices.Contains(tools, tool) }
	switch {
	case r.Shell != "" && has("exec_command"):
		return "exec_command", object{"cmd": r.Shell, "login": false, "yield_time_ms": 30000}
	case r.Shell != "" && has("run_shell_command"):
		return "run_shell_command", object{"command": r.Shell}
	case r.Shell != "" && has("bash"):
		return "bash", object{"command": r.Shell, "description": "Run a command"}
	case r.Shell != "":
		return "Bash", object{"command": r.Shell}
	case r.Write != "" && has("apply_patch"):
		lines := strings.ReplaceAll(strings.TrimSuffix(r.Content, "\n"), "\n", "\n+")
		return "apply_patch", "*** Begin Patch\n*** Add File: " + r.Write + "\n+" + lines + "\n*** End Patch\n"
	case r.Write != "" && has("write_file"):
		return "write_file", object{"file_path": r.Write, "content": r.Content}
	case r.Write != "" && has("write"):
		return "write", object{"filePath": r.Write, "content": r.Content}
	case r.Write != "":
		return "Write", object{"file_path": r.Write, "content": r.Content}
	case r.Input == nil:
		return r.Tool, object{}
	}
	return r.Tool, r.Input
}

// Server is an HTTP handler for all three APIs.
type Server struct {
	// Script returns the next reply. It is called concurrently, and may block until ctx ends. It never
	// sees auxiliary requests, which have no tools or an output schema; those are answered at no cost.
	Script func(ctx context.Context, r Request) Reply

	ids atomic.Int64
}

// vendor is one API's wire format.
type vendor interface {
	parse(body []byte, r *Request) error
	respond(w http.ResponseWriter, r Request, reply Reply, id string)
	reject(w http.ResponseWriter, reply Reply)
}

const maxRequest = 64 << 20

func (s *Server) ServeHTTP(w http.ResponseWriter, h *http.Request) {
	var r Request
	var v vendor
	r.Account, _, _ = strings.Cut(strings.TrimPrefix(h.URL.Path, "/"), "/")
	switch path := h.URL.Path; {
	case h.Method != http.MethodPost:
	case strings.HasSuffix(path, "/v1/messages"):
		v = anthropic{}
	case strings.HasSuffix(path, "/v1/responses"):
		v = openAI{}
	case strings.HasSuffix(path, ":streamGenerateContent"), strings.HasSuffix(path, ":generateContent"):
		v, r.stream = google{}, strings.Contains(path, ":stream")
		r.Model, _, _ = strings.Cut(path[strings.LastIndex(path, "/")+1:], ":")
	}
	if v == nil {
		http.NotFound(w, h)
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, h.Body, maxRequest))
	if err == nil {
		err = v.parse(body, &r)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	reply := Reply{Text: "{}"}
	if !r.auxiliary && len(r.Tools) > 0 {
		reply = s.Script(h.Context(), r)
	}
	if reply.LimitSeconds > 0 || reply.Status != 0 {
		reply.Status = cmp.Or(reply.Status, http.StatusTooManyRequests)
		v.reject(w, reply)
		return
	}
	// Agents deduplicate by ID, also across restarts of the model.
	v.respond(w, r, reply, fmt.Sprintf("%x%04x", time.Now().UnixMicro(), s.ids.Add(1)))
}

type object = map[string]any

func marshal(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // callers pass only JSON values
	}
	return string(b)
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	fmt.Fprintln(w, marshal(v))
}

// writeEvents sends server-sent events, each named after its type if it has one.
func writeEvents(w http.ResponseWriter, events ...object) {
	w.Header().Set("Content-Type", "text/event-stream")
	for _, e := range events {
		if name, ok := e["type"]; ok {
			fmt.Fprintf(w, "event: %s\n", name)
		}
		fmt.Fprintf(w, "data: %s\n\n", marshal(e))
	}
}

// textOf returns the text of a field that is a string or a list of text blocks.
func textOf(raw json.RawMessage) string {
	var text string
	if json.Unmarshal(raw, &text) == nil {
		return text
	}
	var blocks []struct{ Text string }
	if json.Unmarshal(raw, &blocks) != nil {
		return string(raw)
	}
	var parts []string
	for _, b := range blocks {
		parts = append(parts, b.Text)
	}
	return strings.Join(parts, "\n")
}
