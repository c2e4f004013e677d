package a2a

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/a2awire"
	messages "github.com/quorate/quorate/node/internal/collab/message"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/steps"
)

// An A2A reply names its task but not its question, so a resent reply could answer the next one. A receipt therefore
// binds the reply to one question before it is answered, and every copy repeats that answer, which is idempotent.
// The receipt is a message in an inbox of its own: the first write wins, and it expires after replySeconds.

const replySeconds = 24 * 3600

// questionRef identifies a durable task's question. A name is used again after a retry or a continuation.
type questionRef struct {
	Step   string `json:"step"`
	Millis int64  `json:"asked_at_ms"`
}

func refOf(q *api.Step) questionRef { return questionRef{q.Name, q.OpenedAt.UnixMilli()} }

// inputRequest is an agent's request for input, or an open question in the same form.
type inputRequest struct {
	a2awire.InputRequest
	questionRef
	Schema json.RawMessage `json:"schema,omitempty"`
}

func mayAsk(t api.Task) bool {
	return t.Epoch != 0 && slices.Contains(states[a2awire.StateInput], t.State)
}

// openQuestion returns the first open question that the caller may answer, or nil.
func openQuestion(ctx context.Context, all []api.Step) *api.Step {
	for i, q := range all {
		open := q.Question != nil && q.State == api.StepOpen && (q.DueAt == nil || q.DueAt.After(time.Now()))
		if open && steps.MayAnswer(ctx, q.Name, cmp.Or(q.ReaddressedTo, q.Question.To), api.CallerOf(ctx).Name) == nil {
			return &all[i]
		}
	}
	return nil
}

// withQuestion returns t as the caller sees it: if it has a question for the caller, as running and requesting input.
func (s *server) withQuestion(ctx context.Context, t api.Task) (api.Task, error) {
	return WithQuestion(ctx, t, func(ctx context.Context, id string) ([]api.Step, error) {
		return steps.OutlineOp.Call(ctx, s.table, id)
	})
}

// WithQuestion is like withQuestion, but reads the task's steps with outline. Push notifications use it.
func WithQuestion(ctx context.Context, t api.Task, outline func(ctx context.Context, id string) ([]api.Step, error)) (api.Task, error) {
	if !mayAsk(t) {
		return t, nil
	}
	all, err := outline(ctx, t.TaskID)
	if q := openQuestion(ctx, all); q != nil {
		t.State = "running"
		t.Progress, err = json.Marshal(inputRequest{a2awire.InputRequest{Question: q.Question.Text}, refOf(q), q.Question.Schema})
	}
	return t, err
}

// addQuestions applies withQuestion to a list. It reads the steps of only those tasks that have an open question.
func (s *server) addQuestions(ctx context.Context, fleet string, list []api.Task) error {
	if !slices.ContainsFunc(list, mayAsk) {
		return nil
	}
	for f := (api.QuestionFilter{FleetID: fleet, To: api.CallerOf(ctx).Name, Limit: api.MaxPage}); ; {
		page, err := steps.QuestionsOp.Call(ctx, s.table, f)
		for i := 0; i < len(list) && err == nil; i++ {
			if slices.ContainsFunc(page.Questions, func(q api.OpenQuestion) bool { return q.TaskID == list[i].TaskID }) {
				list[i], err = s.withQuestion(ctx, list[i])
			}
		}
		if f.Cursor = page.NextCursor; err != nil || f.Cursor == "" {
			return err
		}
	}
}

// answer answers a question of t with m. It returns false if m is not the reply to a question.
func (s *server) answer(ctx context.Context, t *api.Task, m *a2awire.Message) (bool, error) {
	if !mayAsk(*t) {
		return false, nil
	}
	all, err := steps.OutlineOp.Call(ctx, s.table, t.TaskID)
	if err != nil || len(all) == 0 {
		return false, err
	}
	ref, err := s.bindReply(ctx, m, openQuestion(ctx, all))
	i := slices.IndexFunc(all, func(q api.Step) bool { return refOf(&q) == ref })
	if err != nil || i < 0 {
		return ref.Step != "", err
	}
	value := m.Parts[0].Data
	if text := m.Parts[0].Text; text != nil {
		value, _ = json.Marshal(text) // a string always encodes
	}
	if value == nil || len(m.Parts) > 1 {
		return true, problem.BadMessage.Errorf("the answer to question %.80q must be one text part or one data part", ref.Step)
	}
	_, err = steps.SignalOp.Call(ctx, s.table, ops.ID(t.TaskID, api.SignalRequest{Name: ref.Step, Value: value}))
	if err == nil {
		s.keepReply(ctx, t, cmp.Or(all[i].Question, &api.Question{}).Text, m)
	}
	return true, err
}

// bindReply returns the question that m answers: that of an earlier copy, or else open, which may be nil.
func (s *server) bindReply(ctx context.Context, m *a2awire.Message, open *api.Step) (ref questionRef, err error) {
	inbox := fmt.Sprintf("a2a-reply-%.16x", sha256.Sum256([]byte(scopedID(ctx, m))))
	sender := api.Correspondent{Person: api.CallerOf(ctx).Name}
	var sendErr error // irrelevant if a receipt exists
	if open != nil {
		payload, _ := json.Marshal(refOf(open)) // plain fields
		_, sendErr = messages.SendOp.Unchecked(ctx, s.table, api.Envelope{MessageID: inbox, TaskID: m.TaskID, Sender: sender,
			Recipient: api.Correspondent{Person: inbox}, TTLSeconds: replySeconds, Message: api.MessageBody{Payload: payload}})
	}
	list, err := messages.ListOp.Unchecked(ctx, s.table, api.MessageFilter{Recipient: inbox, Limit: 1})
	if err != nil || len(list.Messages) == 0 || list.Messages[0].Sender.Person != sender.Person {
		return ref, cmp.Or(err, sendErr)
	}
	err = json.Unmarshal(list.Messages[0].Message.Payload, &ref)
	return ref, err
}
