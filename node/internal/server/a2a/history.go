package a2a

// A task stores only the message that created it, and an agent deletes a reply by reading it. Each accepted reply is
// therefore copied, with the question that it answers, to an inbox named after the task. A copy names its task, so it
// belongs to the task's fleet and is erased with it. The message service deletes it after the task.

import (
	"context"
	"encoding/json"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/a2awire"
	messages "github.com/quorate/quorate/node/internal/collab/message"
)

// exchange is a stored reply.
type exchange struct {
	Question string          `json:"question,omitempty"`
	Reply    a2awire.Message `json:"reply"`
}

func historyInbox(t *api.Task) string { return messages.HistoryInboxPrefix + t.TaskID }

// keepReply adds a delivered reply to the history. A resent reply is stored once.
func (s *server) keepReply(ctx context.Context, t *api.Task, question string, m *a2awire.Message) {
	payload, _ := json.Marshal(exchange{question, *m}) // it was decoded from JSON
	// The reply has taken effect, so a full inbox must not fail the request. A2A allows a history to omit messages.
	_, _ = messages.SendOp.Unchecked(ctx, s.table, api.Envelope{MessageID: "history-" + scopedID(ctx, m), TaskID: t.TaskID, TTLSeconds: messages.HistoryTTL.Seconds(),
		Sender: api.Correspondent{Person: api.CallerOf(ctx).Name}, Recipient: api.Correspondent{Person: historyInbox(t)}, Message: api.MessageBody{Payload: payload}})
}

// replies returns the stored questions and replies of a task, oldest first.
func (s *server) replies(ctx context.Context, t *api.Task) (history []a2awire.Message) {
	if t.Epoch == 0 || t.Erased || t.Evicted {
		return nil
	}
	// The inbox may be in another shard, whose outage must not hide the task.
	list, _ := messages.ListOp.Unchecked(ctx, s.table, api.MessageFilter{Recipient: historyInbox(t), FleetID: t.FleetID, Limit: api.MaxPage})
	for _, stored := range list.Messages {
		var x exchange
		if json.Unmarshal(stored.Message.Payload, &x) != nil || a2awire.CheckMessage(&x.Reply) != nil {
			continue
		}
		if x.Question != "" {
			history = append(history, *statusMessage(t, stored.MessageID, a2awire.TextPart(x.Question)))
		}
		x.Reply.TaskID, x.Reply.ContextID = t.TaskID, a2awire.ContextOf(t)
		history = append(history, x.Reply)
	}
	return history
}

// withHistory renders a task with its latest messages. A nil limit means all.
func (s *server) withHistory(ctx context.Context, t *api.Task, limit *int) *a2awire.Task {
	out := render(t)
	if limit != nil && *limit == 0 {
		return out
	}
	out.History = append(a2awire.History(t), s.replies(ctx, t)...)
	if m := directMessage(t); m != nil {
		out.History = append(out.History, *m)
	}
	if limit != nil {
		out.History = out.History[max(0, len(out.History)-*limit):]
	}
	return out
}
