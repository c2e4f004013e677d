package a2a

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/problem"
)

type sendParams struct {
	Tenant        string          `json:"tenant"`
	Message       *message        `json:"message"`
	Metadata      json.RawMessage `json:"metadata"`
	Configuration struct {
		HistoryLength     *int        `json:"historyLength"`
		ReturnImmediately bool        `json:"returnImmediately"`
		Push              *pushConfig `json:"taskPushNotificationConfig"`
	} `json:"configuration"`
}

// pingAfter is how long a stream says nothing at most.
const pingAfter = 15 * time.Second

// skillIn is the skill that a message, or its request, names.
func skillIn(metadata ...json.RawMessage) (string, *api.Error) {
	for _, b := range metadata {
		if len(b) == 0 || string(b) == "null" {
			continue
		}
		if b[0] != '{' {
			return "", problem.BadMessage("metadata is no object")
		}
		var m map[string]json.RawMessage
		if e := text.Take(b, &m); e != nil {
			return "", e
		}
		s := ""
		if v, ok := m["skill"]; ok && json.Unmarshal(v, &s) != nil {
			return "", problem.BadMessage("metadata.skill is no text")
		}
		if s != "" {
			return s, nil
		}
	}
	return "", nil
}

// take does what a message asks. It answers a task, or a message if there is none.
func (s *server) take(ctx context.Context, in *sendParams) (t api.Task, reply *message, err error) {
	m := in.Message
	if m == nil {
		return t, nil, problem.BadMessage("message is missing")
	}
	if e := checkMessage(m); e != nil {
		return t, nil, e
	}
	if h := in.Configuration.HistoryLength; h != nil && *h < 0 {
		return t, nil, problem.BadMessage("configuration.historyLength is %d", *h)
	}
	if p := in.Configuration.Push; p != nil {
		if p.TaskID = ""; p.Tenant != "" && p.Tenant != in.Tenant {
			return t, nil, problem.BadMessage("taskPushNotificationConfig.tenant is another one than the request's")
		}
		if _, err := s.set(ctx, p); err != nil {
			return t, nil, err
		}
	}
	if m.TaskID != "" {
		if t, err = s.goOn(ctx, m); err == nil {
			err = s.alsoPush(ctx, in, t.TaskID)
		}
		return t, nil, err
	}
	skill, e := skillIn(m.Metadata, in.Metadata)
	if e != nil {
		return t, nil, e
	}
	if skill == "" {
		reply, err = s.whichSkill(ctx, m)
		return t, reply, err
	}
	spec, err := specOf(m, skill)
	if err != nil {
		return t, nil, err
	}
	spec.FleetID = in.Tenant
	v, err := s.b.Submit(ctx, []api.TaskSpec{spec}, api.CallerOf(ctx).Name)
	if err != nil {
		return t, nil, err
	}
	if v[0].Error != nil {
		return t, nil, v[0].Error
	}
	if err = s.alsoPush(ctx, in, v[0].TaskID); err == nil {
		t, err = s.b.Task(ctx, v[0].TaskID, 0)
	}
	return t, nil, err
}

// alsoPush has the platform told of the task, if its message asks for that. The task is
// there, and who repeats the message asks again.
func (s *server) alsoPush(ctx context.Context, in *sendParams, id string) error {
	p := in.Configuration.Push
	if p == nil {
		return nil
	}
	p.TaskID = id
	_, err := s.set(ctx, p)
	return err
}

// whichSkill answers a message that says not what is to be done.
func (s *server) whichSkill(ctx context.Context, m *message) (*message, error) {
	list, more, _, err := s.skillsOf(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	for i := range list {
		names = append(names, text.Shown(list[i].ID))
	}
	say := "No agent is there yet that could do anything."
	if len(names) > 0 {
		say = "Say in metadata.skill what is to be done: " + strings.Join(names, ", ")
		if more > 0 {
			say += ", and more"
		}
	}
	return &message{MessageID: rand.Text(), ContextID: contextFor(m), Role: roleAgent, Parts: []part{textPart(say)}}, nil
}

// goOn tells the agent that performs a task what its client adds.
func (s *server) goOn(ctx context.Context, m *message) (api.Task, error) {
	t, err := s.b.Task(ctx, m.TaskID, 0)
	if err != nil {
		return t, err
	}
	if m.ContextID != "" && m.ContextID != contextOf(&t) {
		return t, problem.BadMessage("message.contextId is not the task's: leave it out, or write %.80q", contextOf(&t))
	}
	st := statusOf(&t)
	switch {
	case st.ended():
		return t, problem.RPCUnsupported(t.TaskID, "send a message without taskId, with the same contextId", "task %s has ended", t.TaskID)
	case t.State == "awaiting_approval" || t.State == "unknown":
		return t, problem.RPCUnsupported(t.TaskID, "quorate task approve and quorate task resolve, or the console", "task %s waits for a person's decision, not for a message", t.TaskID)
	case t.State != "running" && t.State != "assigned":
		return t, problem.RPCUnsupported(t.TaskID, "wait until the task is TASK_STATE_WORKING", "no agent has begun with task %s", t.TaskID)
	}
	if st.State != stateInput {
		if a, err := s.b.Agent(ctx, t.AgentID); err != nil || !a.Handoffs {
			return t, problem.RPCUnsupported(t.TaskID, "wait until the task is TASK_STATE_INPUT_REQUIRED", "the agent with task %s reads no messages", t.TaskID)
		}
	}
	if err := s.may(ctx, "send_message"); err != nil {
		return t, err
	}
	payload, err := json.Marshal(struct {
		Parts    []part          `json:"parts"`
		Metadata json.RawMessage `json:"metadata,omitempty"`
	}{m.Parts, m.Metadata})
	if err != nil {
		return t, err
	}
	_, err = s.b.SendMessage(ctx, api.Envelope{MessageID: m.MessageID, TaskID: t.TaskID, Sender: api.Correspondent{Person: api.CallerOf(ctx).Name},
		Recipient: api.Correspondent{AgentID: t.AgentID}, TTLSeconds: 24 * 3600, Message: api.MessageBody{Type: "response", Intent: "input", Payload: payload}})
	return t, err
}

func (s *server) send(ctx context.Context, c *call, in *sendParams) error {
	t, reply, err := s.take(ctx, in)
	if err != nil {
		return err
	}
	if reply != nil {
		return c.answer(update{Message: reply})
	}
	asked := bytes.Clone(t.Progress) // the question that this message answers is no reason to return
	waits := func() bool {
		st := statusOf(&t)
		return !st.ended() && (!st.interrupted() || in.Message.TaskID != "" && bytes.Equal(t.Progress, asked) && st.State == stateInput)
	}
	if !in.Configuration.ReturnImmediately && waits() {
		leave, err := c.lasts()
		if err != nil {
			return err
		}
		defer leave()
		for waits() {
			if t, err = s.b.Follow(ctx, t.TaskID, t, pingAfter); err != nil {
				return err
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
	return c.answer(update{Task: render(&t, in.Configuration.HistoryLength)})
}

func (s *server) stream(ctx context.Context, c *call, in *sendParams) error {
	t, reply, err := s.take(ctx, in)
	if err != nil {
		return err
	}
	if reply != nil {
		return c.tell(&update{Message: reply})
	}
	return s.follow(ctx, c, t, in.Configuration.HistoryLength)
}

// follow streams a task as it is, and then what changes, to its end.
func (s *server) follow(ctx context.Context, c *call, t api.Task, messages *int) error {
	leave, err := c.lasts()
	if err != nil {
		return err
	}
	defer leave()
	if err := c.tell(&update{Task: render(&t, messages)}); err != nil {
		return nil // nobody is listening any more
	}
	for st := statusOf(&t); !st.ended(); {
		if t, err = s.b.Follow(ctx, t.TaskID, t, pingAfter); err != nil || ctx.Err() != nil {
			return err
		}
		next := statusOf(&t)
		if next.State == st.State && says(&next) == says(&st) {
			if c.event(": alive") != nil {
				return nil
			}
			continue
		}
		for _, a := range artifacts(&t) {
			if c.tell(&update{Artifact: &artifactUpdate{TaskID: t.TaskID, ContextID: contextOf(&t), Artifact: a, LastChunk: true}}) != nil {
				return nil
			}
		}
		if st = next; c.tell(&update{Status: &statusUpdate{TaskID: t.TaskID, ContextID: contextOf(&t), Status: st}}) != nil {
			return nil
		}
	}
	return nil
}

// says is the text that goes with a status.
func says(s *status) string {
	if s.Message == nil || len(s.Message.Parts) == 0 || s.Message.Parts[0].Text == nil {
		return ""
	}
	return *s.Message.Parts[0].Text
}
