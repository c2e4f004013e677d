package a2awire

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"strings"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// A message is converted to a task as follows. If it has exactly one data part, that part becomes
// the input and any text becomes the description. Otherwise the input is {"text": …}, plus
// "parts" if there are non-text parts. The message's other fields are stored in the task's context.

// messageOrigin holds the fields of the originating message that are stored in a task's context.
type messageOrigin struct {
	MessageID  string          `json:"message_id"`
	Form       string          `json:"form"`
	Metadata   json.RawMessage `json:"metadata,omitempty"`
	Extensions []string        `json:"extensions,omitempty"`
	References []string        `json:"reference_task_ids,omitempty"`
}

// Values of messageOrigin.Form, which records how the message was converted to task input.
const (
	formData  = "data"
	formText  = "text"
	formParts = "parts"
)

// taskContext is the context of a task submitted over A2A.
type taskContext struct {
	A2A *messageOrigin `json:"a2a,omitempty"`
}

// Input is the task input for a message that is not a single data part.
type Input struct {
	Text  string `json:"text,omitempty"`
	Parts []Part `json:"parts,omitempty"`
}

const (
	maxDescription = 8 << 10 // bytes of text that may accompany a data part
	maxMessageID   = 256     // bytes
)

// KeyPrefix precedes the message ID in the idempotency key of a task.
const KeyPrefix = "a2a:"

// CheckMessage validates a client's message.
func CheckMessage(m *Message) *api.Error {
	switch {
	case m.MessageID == "" || len(m.MessageID) > maxMessageID:
		return problem.BadMessage.Errorf("message.messageId has %d bytes; must be a unique ID of 1 to %d bytes", len(m.MessageID), maxMessageID)
	case m.Role != RoleUser:
		return problem.BadMessage.Errorf("message.role is %.32q; must be %s", m.Role, RoleUser)
	}
	return CheckParts(m.Parts)
}

var standardAlphabet = strings.NewReplacer("-", "+", "_", "/", "=", "")

// CheckParts validates parts, and converts URL-safe or unpadded base64 to the standard form.
func CheckParts(parts []Part) *api.Error {
	if len(parts) == 0 {
		return problem.BadMessage.Errorf("message.parts is empty")
	}
	for i := range parts {
		p := &parts[i]
		n := 0
		for _, there := range []bool{p.Text != nil, p.Raw != nil, p.URL != nil, p.Data != nil} {
			if there {
				n++
			}
		}
		if n != 1 {
			return problem.BadMessage.Errorf("message.parts[%d] sets %d of text, raw, url and data; set exactly one", i, n)
		}
		if p.Raw != nil {
			raw, err := base64.RawStdEncoding.DecodeString(standardAlphabet.Replace(*p.Raw))
			if err != nil {
				return problem.BadMessage.Errorf("message.parts[%d].raw is not valid base64: %v", i, err)
			}
			*p.Raw = base64.StdEncoding.EncodeToString(raw)
		}
	}
	return nil
}

// SpecOf converts a message to a task specification without a key or a session.
func SpecOf(m *Message, skill string) (api.TaskSpec, error) {
	var t api.TaskSpec
	var err error
	if t.Action, t.Target, err = api.SplitCapability(skill); err != nil || t.Target == "*" {
		return t, problem.BadMessage.Errorf("metadata.skill %.80q must have the form action:target, for example review:backend", skill)
	}
	var texts []string
	var data []json.RawMessage
	for i := range m.Parts {
		switch p := &m.Parts[i]; {
		case p.Text != nil:
			texts = append(texts, *p.Text)
		case p.Data != nil:
			data = append(data, p.Data)
		}
	}
	c := messageOrigin{MessageID: m.MessageID, Form: formParts, Metadata: m.Metadata, Extensions: m.Extensions, References: m.References}
	in := Input{Text: strings.Join(texts, "\n")}
	switch {
	case len(data) == 1 && len(data)+len(texts) == len(m.Parts) && len(in.Text) <= maxDescription:
		c.Form, t.Input, t.Description = formData, data[0], in.Text
	case len(texts) == len(m.Parts):
		c.Form = formText
	default:
		in.Parts = m.Parts
	}
	if t.Input == nil {
		if t.Input, err = json.Marshal(in); err != nil {
			return t, err
		}
	}
	t.Context, err = json.Marshal(taskContext{A2A: &c})
	return t, err
}

// ContextFor derives a context ID from an idempotency key, so a resent message gets the same context.
func ContextFor(key string) string {
	h := sha256.Sum256([]byte(strings.TrimPrefix(key, KeyPrefix)))
	return "ctx-" + hex.EncodeToString(h[:12])
}

// History reconstructs the message that created t. It returns nil if t was not submitted over A2A.
func History(t *api.Task) []Message {
	var c taskContext
	if json.Unmarshal(t.Context, &c) != nil || c.A2A == nil {
		return nil
	}
	m := Message{MessageID: c.A2A.MessageID, ContextID: ContextOf(t), TaskID: t.TaskID, Role: RoleUser,
		Metadata: c.A2A.Metadata, Extensions: c.A2A.Extensions, References: c.A2A.References}
	if c.A2A.Form == formData {
		if t.Description != "" {
			m.Parts = append(m.Parts, TextPart(t.Description))
		}
		m.Parts = append(m.Parts, Part{Data: t.Input, MediaType: "application/json"})
		return []Message{m}
	}
	var in Input
	if json.Unmarshal(t.Input, &in) != nil {
		return nil // the input was erased
	}
	if m.Parts = in.Parts; m.Parts == nil {
		m.Parts = []Part{TextPart(in.Text)}
	}
	return []Message{m}
}

// ContextOf returns a task's A2A context ID: its session ID, or else its task ID.
func ContextOf(t *api.Task) string { return cmp.Or(t.SessionID, t.TaskID) }

// InputRequest is the progress report with which an agent requests input.
type InputRequest struct {
	Question string `json:"input_required"`
}
