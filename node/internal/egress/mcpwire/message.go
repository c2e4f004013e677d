package mcpwire

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/text"
)

// Limits on a client's message.
const (
	MaxMessageBytes = 4 << 20
	MaxKeys         = 1 << 16 // of an object and the objects that contain it
)

// Kind is the class of a client's message.
type Kind uint8

// The kinds of messages.
const (
	// Signal is a notification, a response to the server, or a subscription. It starts no work, and a running call
	// may wait for it.
	Signal Kind = iota
	// Request is a request that calls no tool.
	Request
	// ToolCall is a request with the method tools/call.
	ToolCall
)

// requests holds the methods of all protocol revisions up to 2026-07-28, and of the tasks extension.
var requests = map[string]Kind{
	"tools/call":               ToolCall,
	"subscriptions/listen":     Signal,
	"initialize":               Request,
	"server/discover":          Request,
	"ping":                     Request,
	"tools/list":               Request,
	"prompts/list":             Request,
	"prompts/get":              Request,
	"resources/list":           Request,
	"resources/templates/list": Request,
	"resources/read":           Request,
	"resources/subscribe":      Request,
	"resources/unsubscribe":    Request,
	"completion/complete":      Request,
	"logging/setLevel":         Request,
	"tasks/get":                Request,
	"tasks/list":               Request,
	"tasks/result":             Request,
	"tasks/update":             Request,
	"tasks/cancel":             Request,
}

// notifications holds the notifications that a client can send.
var notifications = []string{"notifications/initialized", "notifications/cancelled", "notifications/progress", "notifications/message",
	"notifications/roots/list_changed", "notifications/elicitation/complete", "notifications/tasks/status"}

// ErrUnknownMethod is the error for a well-formed message whose method might run anything.
var ErrUnknownMethod = errors.New("the method is unknown")

// Message is a client's message.
type Message struct {
	Kind   Kind
	ID     json.RawMessage // nil unless the message is a request
	Method string          // empty in a response

	Name      string          // of the tool, prompt, resource or task that a request is about
	Arguments json.RawMessage // of a tool call; always an object
	WantsJob  bool            // the client accepts only a task handle as the result
}

type object map[string]json.RawMessage

// Parse classifies a message. With an error, it returns the ID and the method if it has found them.
func Parse(body []byte) (m Message, err error) {
	if fault := text.JSON(body); fault != nil {
		return m, fmt.Errorf("it is not one JSON value: byte %d is unexpected", fault.At+1)
	}
	if err := checkKeys(body); err != nil {
		return m, err
	}
	members, ok := objectOf(body)
	if !ok {
		return m, errors.New("it is not a JSON object, and batches are not supported")
	}
	if version, _ := stringOf(members["jsonrpc"]); version != "2.0" {
		return m, errors.New(`its jsonrpc is not "2.0"`)
	}
	if members["method"] == nil {
		return m, checkResponse(members)
	}
	if id := members["id"]; id != nil {
		if !isID(id) {
			return m, errors.New("its id is neither a string nor a number")
		}
		m.ID = id
	}
	if err := members.allowOnly("jsonrpc", "id", "method", "params"); err != nil {
		return m, err
	}
	m.Method, _ = stringOf(members["method"])
	kind, isRequest := requests[m.Method]
	switch {
	case m.ID == nil && slices.Contains(notifications, m.Method):
		return m, nil
	case !isRequest:
		return m, fmt.Errorf("%w: %.64q", ErrUnknownMethod, m.Method)
	case m.ID == nil:
		return m, fmt.Errorf("its request %s has no id", m.Method)
	}
	m.Kind = kind
	params, _ := objectOf(members["params"])
	if kind == ToolCall {
		return m, m.readToolCall(params)
	}
	if strings.HasPrefix(m.Method, "tasks/") {
		return m, m.readJobRequest(params)
	}
	for _, key := range []string{"uri", "name"} {
		if name, ok := stringOf(params[key]); ok {
			m.Name = name
		}
	}
	return m, nil
}

func checkResponse(members object) error {
	if (members["result"] == nil) == (members["error"] == nil) {
		return errors.New("it needs exactly one of method, result and error")
	}
	return members.allowOnly("jsonrpc", "id", "result", "error")
}

func (m *Message) readToolCall(params object) error {
	if err := params.allowOnly("name", "arguments", "_meta", "task", "inputResponses", "requestState"); err != nil {
		return err
	}
	m.Name, _ = stringOf(params["name"])
	m.Arguments = params["arguments"]
	_, m.WantsJob = objectOf(params["task"])
	switch {
	case m.Name == "":
		return errors.New("its tool call has no name")
	case m.Arguments == nil || string(m.Arguments) == "null":
		m.Arguments = json.RawMessage("{}")
	case m.Arguments[0] != '{':
		return errors.New("the arguments of its tool call are not an object")
	}
	return nil
}

// readJobRequest makes sure that the server reads the same job, because its response settles that job's action.
func (m *Message) readJobRequest(params object) error {
	for key := range params {
		if key != "taskId" && strings.EqualFold(strings.ReplaceAll(key, "_", ""), "taskId") {
			return fmt.Errorf("it has the member %.64q, which must be spelt taskId", key)
		}
	}
	m.Name, _ = stringOf(params["taskId"])
	return nil
}

// allowOnly rejects other members. Some parsers would read "Method" as "method".
func (o object) allowOnly(keys ...string) error {
	for key := range o {
		if !slices.Contains(keys, key) {
			return fmt.Errorf("it has the member %.64q where only %s are allowed", key, strings.Join(keys, ", "))
		}
	}
	return nil
}

func objectOf(value []byte) (o object, ok bool) {
	err := json.Unmarshal(value, &o)
	return o, err == nil && o != nil
}

func stringOf(value []byte) (s string, ok bool) {
	if len(value) == 0 || value[0] != '"' {
		return "", false
	}
	err := json.Unmarshal(value, &s)
	return s, err == nil
}

func isID(value []byte) bool { return strings.IndexByte(`"-0123456789`, value[0]) >= 0 }

// checkKeys rejects valid JSON if any object has a key twice, because parsers disagree on which value counts.
func checkKeys(valid []byte) error {
	var open []map[string]bool // the keys of each enclosing object
	keys := 0
	for i := 0; i < len(valid); i++ {
		switch valid[i] {
		case '{':
			open = append(open, nil)
		case '}':
			keys -= len(open[len(open)-1])
			open = open[:len(open)-1]
		case '"':
			start := i
			i = closingQuote(valid, start)
			if !bytes.HasPrefix(bytes.TrimLeft(valid[i+1:], " \t\r\n"), []byte(":")) {
				continue
			}
			key, _ := stringOf(valid[start : i+1])
			seen := &open[len(open)-1]
			if (*seen)[key] {
				return fmt.Errorf("it has the key %.64q twice", key)
			}
			keys++
			if keys > MaxKeys {
				return fmt.Errorf("it has an object with more than %d keys", MaxKeys)
			}
			if *seen == nil {
				*seen = map[string]bool{}
			}
			(*seen)[key] = true
		}
	}
	return nil
}

func closingQuote(valid []byte, opening int) int {
	i := opening + 1
	for ; valid[i] != '"'; i++ {
		if valid[i] == '\\' {
			i++
		}
	}
	return i
}
