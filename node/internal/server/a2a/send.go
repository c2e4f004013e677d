package a2a

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/a2awire"
	messages "github.com/quorate/quorate/node/internal/collab/message"
	"github.com/quorate/quorate/node/internal/fastjson"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	taskspec "github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/firstrun"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

type sendParams struct {
	Tenant        string           `json:"tenant"`
	Message       *a2awire.Message `json:"message"`
	Metadata      json.RawMessage  `json:"metadata"`
	Configuration struct {
		HistoryLength     *int        `json:"historyLength"`
		ReturnImmediately bool        `json:"returnImmediately"`
		Push              *pushConfig `json:"taskPushNotificationConfig"`
	} `json:"configuration"`

	key string // the idempotency key of the task; see keyFor
}

// pingAfter is the keepalive interval of an idle stream.
const pingAfter = 15 * time.Second

// metadataValue returns the first non-zero value of a key in the given metadata objects. The kind
// names T in errors.
func metadataValue[T comparable](key, kind string, metadata ...json.RawMessage) (T, *api.Error) {
	var zero T
	for _, b := range metadata {
		if len(b) == 0 || string(b) == "null" {
			continue
		}
		if b[0] != '{' {
			return zero, problem.BadMessage.Errorf("metadata must be an object")
		}
		var m map[string]json.RawMessage
		if e := fastjson.Lenient(b, &m); e != nil {
			return zero, e
		}
		var value T
		if v, ok := m[key]; ok && json.Unmarshal(v, &value) != nil {
			return zero, problem.BadMessage.Errorf("metadata.%s must be a %s", key, kind)
		}
		if value != zero {
			return value, nil
		}
	}
	return zero, nil
}

func metadataString(key string, metadata ...json.RawMessage) (string, *api.Error) {
	return metadataValue[string](key, "string", metadata...)
}

// setAffinity copies the affinity key and wait from the metadata to the task.
func setAffinity(t *api.TaskSpec, metadata ...json.RawMessage) (e *api.Error) {
	if t.Affinity, e = metadataString("affinity", metadata...); e == nil {
		t.AffinityWaitSeconds, e = metadataValue[float64]("affinity_wait_seconds", "number", metadata...)
	}
	return e
}

// setLimit copies the name and the key of a concurrency or rate limit from the metadata to the task.
func setLimit(t *api.TaskSpec, metadata ...json.RawMessage) (e *api.Error) {
	var l api.TaskLimit
	if l.Name, e = metadataString("limit", metadata...); e == nil {
		l.Key, e = metadataString("limit_key", metadata...)
	}
	if l != (api.TaskLimit{}) {
		t.Limit = &l
	}
	return e
}

// take submits a task for the message, or forwards the message to an existing task.
func (s *server) take(ctx context.Context, in *sendParams) (t api.Task, err error) {
	m := in.Message
	if m == nil || m.TaskID == "" || in.Configuration.Push != nil { // an addressee may answer with any role
		if err := s.table.Permit(ctx, "submit"); err != nil {
			return t, err
		}
	}
	if m == nil {
		return t, problem.BadMessage.Errorf("message is missing")
	}
	if e := a2awire.CheckMessage(m); e != nil {
		return t, e
	}
	if h := in.Configuration.HistoryLength; h != nil && *h < 0 {
		return t, problem.BadMessage.Errorf("configuration.historyLength is %d; must not be negative", *h)
	}
	if p := in.Configuration.Push; p != nil {
		if p.TaskID = ""; p.Tenant != "" && p.Tenant != in.Tenant {
			return t, problem.BadMessage.Errorf("taskPushNotificationConfig.tenant must match the request's tenant")
		}
		if _, err := s.set(ctx, p); err != nil {
			return t, err
		}
	}
	if m.TaskID != "" {
		if t, err = s.forwardFollowUp(ctx, m); err == nil {
			err = s.subscribeIfRequested(ctx, in, t.TaskID)
		}
		return t, err
	}
	if in.key, err = s.keyFor(ctx, in); err != nil {
		return t, err
	}
	return s.submit(ctx, in)
}

// scopedID makes a message ID unique among callers, and among the tasks that it may reply to.
func scopedID(ctx context.Context, m *a2awire.Message) string {
	var caller string
	if c := api.CallerOf(ctx); c.Proven() {
		caller = c.Name
	}
	return fmt.Sprintf("%.48s-%.12x", m.MessageID, sha256.Sum256([]byte(caller+"\x00"+m.TaskID+"\x00"+m.MessageID)))
}

// keyFor returns the idempotency key of a message. The first caller in a fleet to use a message ID gets the plain key,
// which earlier releases know too. Other callers get keys of their own.
func (s *server) keyFor(ctx context.Context, in *sendParams) (string, error) {
	c := api.CallerOf(ctx)
	plain, own := a2awire.KeyPrefix+in.Message.MessageID, a2awire.KeyPrefix+scopedID(ctx, in.Message)
	if !c.Proven() {
		return plain, nil
	}
	for _, key := range []string{plain, own} { // the plain key may have expired first
		page, err := tasks.ListOp.Call(ctx, s.table, api.TaskFilter{FleetID: cmp.Or(in.Tenant, c.Fleet, api.DefaultFleet), IdempotencyKey: key})
		switch {
		case err != nil:
			return "", err
		case len(page.Tasks) == 0:
		case cmp.Or(page.Tasks[0].SubmittedBy, c.Name) == c.Name:
			return key, nil
		default:
			return own, nil
		}
	}
	return plain, nil
}

// submit creates the task of a message, or returns the one that it has already created.
func (s *server) submit(ctx context.Context, in *sendParams) (t api.Task, err error) {
	m := in.Message
	skill, err := s.skillFor(ctx, in)
	if err != nil {
		return t, err
	}
	spec, err := a2awire.SpecOf(m, skill)
	if err != nil {
		return t, err
	}
	class, e := dataClass(m.Metadata, in.Metadata)
	if e != nil {
		return t, e
	}
	if err := taskspec.Classify(&spec, class); err != nil {
		return t, err
	}
	if e := cmp.Or(setAffinity(&spec, m.Metadata, in.Metadata), setLimit(&spec, m.Metadata, in.Metadata)); e != nil {
		return t, e
	}
	spec.FleetID, spec.IdempotencyKey = in.Tenant, in.key
	spec.SessionID = cmp.Or(m.ContextID, a2awire.ContextFor(in.key))
	v, err := tasks.SubmitOp.Call(ctx, s.table, tasks.Batch[api.TaskSpec]{Items: []api.TaskSpec{spec}, By: api.CallerOf(ctx).Name})
	if err != nil {
		return t, err
	}
	if v[0].Error != nil || v[0].Replayed { // another caller may have just taken the key
		if in.key, err = s.keyFor(ctx, in); err != nil {
			return t, err
		}
		if in.key != spec.IdempotencyKey {
			return s.submit(ctx, in)
		}
	}
	if v[0].Error != nil {
		return t, v[0].Error
	}
	if err = s.subscribeIfRequested(ctx, in, v[0].TaskID); err == nil {
		t, err = tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: v[0].TaskID})
	}
	return t, err
}

// subscribeIfRequested creates the push subscription that the request includes, if any. If this fails, the
// task still exists, and the client can retry by resending the message.
func (s *server) subscribeIfRequested(ctx context.Context, in *sendParams, id string) error {
	p := in.Configuration.Push
	if p == nil {
		return nil
	}
	p.TaskID = id
	_, err := s.set(ctx, p)
	return err
}

// forwardFollowUp answers the task's question with a client's message, or forwards it to the task's agent.
func (s *server) forwardFollowUp(ctx context.Context, m *a2awire.Message) (api.Task, error) {
	t, err := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: m.TaskID})
	if err != nil {
		return t, err
	}
	if m.ContextID != "" && m.ContextID != a2awire.ContextOf(&t) {
		return t, problem.BadMessage.Errorf("message.contextId does not match the task; omit it or set it to %.80q", a2awire.ContextOf(&t))
	}
	if answered, err := s.answer(ctx, &t, m); answered || err != nil {
		return t, err
	}
	st := statusOf(&t)
	switch {
	case st.Ended():
		return t, problem.RPCUnsupported(t.TaskID, "send a message with the same contextId and no taskId", "task %s has finished", t.TaskID)
	case t.State == "awaiting_approval" || t.State == "unknown" && !firstrun.AwaitsVerifier(&t):
		return t, problem.RPCUnsupported(t.TaskID, "use quorate task approve, quorate task resolve or the console", "task %s is waiting for a person's decision and does not accept messages", t.TaskID)
	case t.Suspended:
		return t, problem.RPCUnsupported(t.TaskID, "wait until the task is TASK_STATE_INPUT_REQUIRED", "task %s has no open question that you may answer", t.TaskID)
	case t.State != "running" && t.State != "assigned":
		return t, problem.RPCUnsupported(t.TaskID, "wait until the task is TASK_STATE_WORKING", "no agent has started task %s", t.TaskID)
	}
	if st.State != a2awire.StateInput {
		if a, err := directory.GetOp.Unchecked(ctx, s.table, t.AgentID); err != nil || !a.Handoffs {
			return t, problem.RPCUnsupported(t.TaskID, "wait until the task is TASK_STATE_INPUT_REQUIRED", "the agent running task %s does not read messages", t.TaskID)
		}
	}
	payload, err := json.Marshal(struct {
		Parts    []a2awire.Part  `json:"parts"`
		Metadata json.RawMessage `json:"metadata,omitempty"`
	}{m.Parts, m.Metadata})
	if err != nil {
		return t, err
	}
	id := scopedID(ctx, m)
	if s.cfg.Upgrading != nil && s.cfg.Upgrading() { // an older node must recognize a resent copy
		id = m.MessageID
	}
	_, err = messages.SendOp.Call(ctx, s.table, api.Envelope{MessageID: id, TaskID: t.TaskID, Sender: api.Correspondent{Person: api.CallerOf(ctx).Name},
		Recipient: api.Correspondent{AgentID: t.AgentID}, TTLSeconds: replySeconds, Message: api.MessageBody{Type: "response", Intent: "input", Payload: payload}})
	if err == nil {
		s.keepReply(ctx, &t, pendingInput(&t).Question, m)
	}
	return t, err
}

// newQuestion returns a function that reports, for each later state of t, whether the task asks for input that m has not given.
func newQuestion(m *a2awire.Message, t *api.Task) func(*api.Task) bool {
	answered, question := m.TaskID != "", t.Progress
	return func(t *api.Task) bool {
		answered = answered && bytes.Equal(t.Progress, question)
		return !answered && statusOf(t).State == a2awire.StateInput
	}
}

func (s *server) send(ctx context.Context, c *call, in *sendParams) error {
	seen, err := s.take(ctx, in)
	if err != nil {
		return err
	}
	t, err := s.withQuestion(ctx, seen)
	if err != nil {
		return err
	}
	asks := newQuestion(in.Message, &seen)
	waits := func() bool {
		st := statusOf(&t)
		return !st.Ended() && !asks(&t) && st.State != a2awire.StateAuth
	}
	if !in.Configuration.ReturnImmediately && waits() {
		leave, err := c.lasts()
		if err != nil {
			return err
		}
		defer leave()
		for sent, checked := time.Now(), false; waits(); {
			wait := pingAfter
			if !checked {
				wait = skillGrace
			}
			if t, err = s.awaitChange(ctx, &seen, wait); err != nil {
				return err
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if !checked && time.Since(sent) >= skillGrace {
				if _, others := s.unoffered(ctx, &t); others {
					break // probably a misspelt skill: the response says so
				}
				checked = true
			}
			if waits() && time.Since(sent) >= pingAfter {
				sent = time.Now()
				c.keepAlive()
			}
		}
	}
	if m := directMessage(&t); m != nil && in.Message.TaskID == "" {
		return c.respond(a2awire.Update{Message: m})
	}
	return c.respond(a2awire.Update{Task: s.explained(ctx, &t, in.Configuration.HistoryLength)})
}

func (s *server) stream(ctx context.Context, c *call, in *sendParams) error {
	t, err := s.take(ctx, in)
	if err != nil {
		return err
	}
	return s.follow(ctx, c, t, in.Configuration.HistoryLength, newQuestion(in.Message, &t))
}

// follow streams the task's current state and then its changes until it finishes or stop returns true.
func (s *server) follow(ctx context.Context, c *call, seen api.Task, messages *int, stop func(*api.Task) bool) error {
	t, err := s.withQuestion(ctx, seen)
	if err != nil {
		return err
	}
	leave, err := c.lasts()
	if err != nil {
		return err
	}
	defer leave()
	if err := c.sendUpdate(&a2awire.Update{Task: s.explained(ctx, &t, messages)}); err != nil {
		return nil // the client disconnected
	}
	for st := statusOf(&t); !st.Ended() && !stop(&t); {
		if t, err = s.awaitChange(ctx, &seen, pingAfter); err != nil || ctx.Err() != nil {
			return err
		}
		next := statusOf(&t)
		if statusMark(&next) == statusMark(&st) && !stop(&t) {
			if c.event(": alive") != nil {
				return nil
			}
			continue
		}
		for _, a := range artifacts(&t) {
			if c.sendUpdate(&a2awire.Update{Artifact: &a2awire.ArtifactUpdate{TaskID: t.TaskID, ContextID: a2awire.ContextOf(&t), Artifact: a, LastChunk: true}}) != nil {
				return nil
			}
		}
		if st = next; c.sendUpdate(&a2awire.Update{Status: &a2awire.StatusUpdate{TaskID: t.TaskID, ContextID: a2awire.ContextOf(&t), Status: st}}) != nil {
			return nil
		}
	}
	return nil
}

// awaitChange updates seen when the task changes or the wait ends, and returns it with the caller's question.
func (s *server) awaitChange(ctx context.Context, seen *api.Task, wait time.Duration) (t api.Task, err error) {
	if *seen, err = tasks.FollowOp.Call(ctx, s.table, tasks.FollowInput{Seen: *seen, Wait: wait}); err != nil || ctx.Err() != nil {
		return *seen, err
	}
	return s.withQuestion(ctx, *seen)
}

// statusText returns the text of a status message.
func statusText(s *a2awire.Status) string {
	if s.Message == nil || len(s.Message.Parts) == 0 || s.Message.Parts[0].Text == nil {
		return ""
	}
	return *s.Message.Parts[0].Text
}

const classKey = "data_classification"

// dataClass returns the data class in the first metadata object that has one. Metadata may have any keys, but
// another spelling of the class is rejected, because the task would silently get its fleet's default.
func dataClass(metadata ...json.RawMessage) (string, *api.Error) {
	for _, b := range metadata {
		var fields map[string]json.RawMessage
		_ = json.Unmarshal(b, &fields) // metadataString reports malformed metadata
		for key, value := range fields {
			if key != classKey && namesClass(key) || key == "compliance" && namesClass(string(value)) {
				return "", problem.BadMessage.Errorf("metadata has the unknown field %.64q; give the data class as metadata.%s", key, classKey)
			}
		}
	}
	return metadataString(classKey, metadata...)
}

var separators = strings.NewReplacer("_", "", "-", "", " ", "")

func namesClass(s string) bool {
	return strings.Contains(separators.Replace(strings.ToLower(s)), "dataclass")
}
