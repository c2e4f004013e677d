package remote

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits on a remote agent's responses.
const (
	maxResponseBytes = 16 << 20
	maxRemoteIDBytes = 1 << 10
	maxStatusBytes   = 3 << 10 // status or error text; longer text is truncated with an ellipsis
	maxListItems     = 100_000 // in one list of parts, artifacts or tasks
)

var (
	errInvalid  = errors.New("invalid response from the remote agent")
	errTooLarge = fmt.Errorf("the remote agent's response exceeds %d bytes; have it return a URL instead", maxResponseBytes)
)

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errInvalid, fmt.Sprintf(format, args...))
}

// remoteTask is a validated response. Code outside this file never sees unvalidated response data.
type remoteTask struct {
	id     string // empty if the agent responded with a message
	state  string
	text   string // the status message, for display
	textID string // the ID of the status message
	result json.RawMessage

	notDone bool // it has ended, and its status message states that it had no effect
}

func (t *remoteTask) ended() bool       { return (&a2awire.Status{State: t.state}).Ended() }
func (t *remoteTask) interrupted() bool { return (&a2awire.Status{State: t.state}).Interrupted() }

// remoteError is a JSON-RPC error, or HTTP status 401 or 403.
type remoteError struct {
	Code    int             `json:"code"`
	Message string          `json:"message"`
	Data    json.RawMessage `json:"data"`
}

func (e *remoteError) Error() string {
	return fmt.Sprintf("the remote agent returned error %d: %s", e.Code, spec.Abbreviate(text.Shown(e.Message), maxStatusBytes))
}

func hasCode(err error, codes ...int) bool {
	e := new(remoteError)
	return errors.As(err, &e) && slices.Contains(codes, e.Code)
}

func notFound(err error) bool { return hasCode(err, -32001) }

// rejected reports whether the agent declined the request before starting any work, because of its syntax,
// method, parameters, operation, content type, extensions, version or token. Any other error may have
// occurred after the work began.
func rejected(err error) bool {
	return hasCode(err, -32700, -32600, -32601, -32602, -32003, -32004, -32005, -32008, -32009, http.StatusUnauthorized, http.StatusForbidden)
}

// rejectedContext reports whether the agent declined a message because of its context ID. A2A allows an agent to accept only
// its own IDs, but defines no error code for that.
func rejectedContext(err error) bool {
	e, ok := errors.AsType[*remoteError](err)
	return ok && rejected(err) && strings.Contains(strings.ToLower(e.Message+string(e.Data)), "context")
}

// permanent reports whether repeating the request would get the same error.
func permanent(err error) bool {
	return errors.Is(err, errTooLarge) || errors.As(err, new(*remoteError)) && !hasCode(err, -32603)
}

// parseEnvelope returns the result of a JSON-RPC response.
func parseEnvelope(httpStatus int, body []byte) (json.RawMessage, error) {
	if len(body) > maxResponseBytes {
		return nil, errTooLarge
	}
	var x struct {
		ID     json.RawMessage `json:"id"`
		Result json.RawMessage `json:"result"`
		Error  *remoteError    `json:"error"`
	}
	e := fastjson.Lenient(body, &x)
	failed := e == nil && x.Error != nil && !present(x.Result)
	switch {
	case httpStatus == http.StatusUnauthorized || httpStatus == http.StatusForbidden:
		return nil, &remoteError{Code: httpStatus, Message: "the token was rejected; add the agent again with --its-token"}
	case e == nil && present(x.ID) && !text.Same(bytes.Trim(x.ID, `"`), []byte("1")):
		return nil, invalid("id %s belongs to another request", text.Excerpt(x.ID))
	case failed && (httpStatus < http.StatusInternalServerError || notFound(x.Error)):
		return nil, x.Error
	case failed: // not wrapped: a server error does not show that the request was declined
		return nil, fmt.Errorf("HTTP status %d: %s", httpStatus, x.Error.Error())
	case httpStatus != http.StatusOK:
		return nil, fmt.Errorf("the remote agent returned HTTP status %d", httpStatus)
	case e != nil:
		return nil, invalid("%s", e.Detail)
	case x.Error != nil || !present(x.Result):
		return nil, invalid("want either a result or an error")
	}
	return x.Result, nil
}

func present(b json.RawMessage) bool { return len(b) > 0 && string(b) != "null" }

// boundedList is a JSON array of at most maxListItems. Without the limit, a response full of
// empty objects would decode to forty times its size.
type boundedList[T any] []T

func (l *boundedList[T]) UnmarshalJSON(b []byte) error {
	var items []skipped
	if err := json.Unmarshal(b, &items); err != nil {
		return errors.New("parts, artifacts and tasks must be arrays")
	}
	if len(items) > maxListItems {
		return fmt.Errorf("a list has %d items; the limit is %d", len(items), maxListItems)
	}
	return json.Unmarshal(b, (*[]T)(l))
}

// skipped is a decoding target that discards any JSON value without using memory.
type skipped struct{}

func (*skipped) UnmarshalJSON([]byte) error { return nil }

// content is a message or an artifact. Like taskResponse, it declares only the fields in use, so
// that a malformed timestamp or history cannot cause a result to be lost.
type content struct {
	ID    json.RawMessage           `json:"messageId"`
	Parts boundedList[a2awire.Part] `json:"parts"`
}

type taskResponse struct {
	ID     string `json:"id"`
	Status struct {
		State   string  `json:"state"`
		Message content `json:"message"`
	} `json:"status"`
	Artifacts boundedList[json.RawMessage] `json:"artifacts"`
}

type taskRef struct {
	ID        string `json:"id"`
	ContextID string `json:"contextId"`
}

func (r taskRef) valid() bool { return r.ID != "" && len(r.ID) <= maxRemoteIDBytes }

// parseSent validates the result of SendMessage.
func parseSent(result []byte) (*remoteTask, error) {
	var x struct {
		Task    json.RawMessage `json:"task"`
		Message content         `json:"message"`
	}
	if err := json.Unmarshal(result, &x); err != nil {
		return nil, invalid("%.200v", err)
	}
	if !present(x.Task) {
		if !slices.ContainsFunc(x.Message.Parts, func(p a2awire.Part) bool { return p.Text != nil || p.Data != nil || p.Raw != nil || p.URL != nil }) {
			return nil, invalid("want a task or a message with content")
		}
		return &remoteTask{state: a2awire.StateCompleted, result: x.Message.result()}, nil
	}
	var ref taskRef
	if json.Unmarshal(x.Task, &ref) != nil || !ref.valid() {
		return nil, invalid("the task needs an id of 1 to %d bytes", maxRemoteIDBytes)
	}
	if t, err := parseTask(x.Task, ref.ID); err == nil {
		return t, nil
	}
	return &remoteTask{id: ref.ID, state: a2awire.StateSubmitted}, nil // the task exists, so poll it: GetTask may return a valid response
}

// parseTask validates the result of a GetTask call for the task with the given ID.
func parseTask(result []byte, id string) (*remoteTask, error) {
	var x taskResponse
	if err := json.Unmarshal(result, &x); err != nil {
		return nil, invalid("%.200v", err)
	}
	t := &remoteTask{id: id, state: x.Status.State, text: x.Status.Message.text(), textID: fmt.Sprintf("%.256s", []byte(x.Status.Message.ID))}
	t.notDone = t.ended() && slices.ContainsFunc(x.Status.Message.Parts, statesNotDone)
	switch {
	case x.ID != id:
		return nil, invalid("got task %.80q, want %.80q", x.ID, id)
	case t.interrupted() || t.state == a2awire.StateSubmitted || t.state == a2awire.StateWorking:
		return t, nil
	case !t.ended():
		return nil, invalid("unknown task state %.80q", t.state)
	case len(x.Artifacts) == 0:
		t.result = x.Status.Message.result()
		return t, nil
	}
	if c := new(content); len(x.Artifacts) == 1 && json.Unmarshal(x.Artifacts[0], c) == nil {
		t.result = c.single()
	}
	if t.result == nil {
		t.result = encode(map[string]any{"artifacts": x.Artifacts})
	}
	return t, nil
}

// statesNotDone reports whether a part is the data {"not_done": true}. A2A has no state for that.
func statesNotDone(p a2awire.Part) bool {
	var data struct {
		NotDone bool `json:"not_done"`
	}
	return json.Unmarshal(p.Data, &data) == nil && data.NotDone
}

// parseList returns the ID of the first listed task with the given A2A context ID, or "". It compares the
// context IDs itself, because an agent that ignores the filter also lists other callers' tasks.
func parseList(result []byte, contextID string) (string, error) {
	var x struct {
		Tasks boundedList[taskRef] `json:"tasks"`
	}
	if err := json.Unmarshal(result, &x); err != nil {
		return "", invalid("%.200v", err)
	}
	for _, ref := range x.Tasks {
		if ref.valid() && ref.ContextID == contextID {
			return ref.ID, nil
		}
	}
	return "", nil
}

// single returns the content's value if the content is exactly one data or text part, and nil otherwise.
func (c *content) single() json.RawMessage {
	if len(c.Parts) != 1 {
		return nil
	}
	switch p := &c.Parts[0]; {
	case p.Raw != nil || p.URL != nil || p.Text != nil && *p.Text != "" && present(p.Data):
		return nil
	case p.Text != nil && !present(p.Data):
		return encode(p.Text)
	default:
		return p.Data
	}
}

// result converts a message to a task result without dropping a part.
func (c *content) result() json.RawMessage {
	if one := c.single(); one != nil || len(c.Parts) == 0 {
		return one
	}
	return encode(map[string]any{"artifacts": []a2awire.Artifact{{ID: "message", Parts: c.Parts}}})
}

func (c *content) text() string {
	var lines []string
	for _, p := range c.Parts {
		switch {
		case p.Text != nil:
			lines = append(lines, *p.Text)
		case present(p.Data):
			lines = append(lines, string(p.Data))
		case p.URL != nil:
			lines = append(lines, *p.URL)
		}
	}
	return spec.Abbreviate(strings.Join(lines, "\n"), maxStatusBytes)
}

// encode marshals v without HTML escapes, which could push a result over the size limit.
func encode(v any) json.RawMessage {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(err) // v holds only strings, numbers and validated JSON
	}
	return bytes.TrimSpace(b.Bytes())
}
