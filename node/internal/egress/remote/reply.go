package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/a2awire"
	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/fastjson"
)

// A person's reply must reach the remote task despite errors and failovers, but must not answer a second question.
//
//   - A reply leaves the inbox only after its delivery, or when a newer one replaces it after a rejection. Until
//     then the checkpoint has a copy, because inbox messages expire.
//   - The checkpoint records the question before each send. If the outcome is unknown, the reply is sent again,
//     with the same ID, only while the remote task still asks that question.

// reply is the inbox message that is being delivered.
type reply struct {
	ID         string          `json:"id"`
	Payload    json.RawMessage `json:"payload,omitempty"`
	Sent       bool            `json:"sent,omitempty"` // it may have been delivered
	Question   string          `json:"question,omitempty"`
	QuestionID string          `json:"question_id,omitempty"`
}

// replyFailure describes the failed sends of a reply.
type replyFailure struct {
	err        error
	tries      uint64
	retryAt    time.Time
	quietUntil time.Time // the agent wants no request before then
}

// forwardReplies delivers the replies that are due. It returns an error only if the cluster does.
func (a *attempt) forwardReplies(ctx context.Context, t *remoteTask) (err error) {
	if a.at.Reply.Sent && a.answered(ctx, t) {
		return a.finishReply(ctx)
	}
	for err == nil && t.interrupted() {
		next := a.nextReply(ctx)
		switch {
		case next.ID != "" && a.at.Reply.ID == "":
			return a.sendReply(ctx, t, next) // a further reply waits for the next question
		case next.ID != "" && permanent(a.failure.err):
			err = a.finishReply(ctx)
		case a.at.Reply.ID != "" && !time.Now().Before(a.failure.retryAt):
			return a.sendReply(ctx, t, a.at.Reply)
		default:
			return nil
		}
	}
	return err
}

// answered reports whether the remote task has moved past the question of the current reply.
func (a *attempt) answered(ctx context.Context, t *remoteTask) bool {
	if !t.interrupted() || t.text != a.at.Reply.Question {
		return true
	}
	if t.textID == a.at.Reply.QuestionID {
		return false
	}
	again, err := a.poll(ctx, t.id) // some agents generate an ID for each response
	return err == nil && again.textID == t.textID
}

// nextReply returns the oldest inbox message about the task other than the current reply, or the zero value.
func (a *attempt) nextReply(ctx context.Context) reply {
	list, _ := a.Cluster.Messages(ctx, api.MessageFilter{Recipient: a.Client.agent, TaskID: a.lease.TaskID, Limit: 2}) // the next poll tries again
	for _, m := range list.Messages {
		if m.MessageID != a.at.Reply.ID {
			return reply{ID: m.MessageID, Payload: m.Message.Payload}
		}
	}
	return reply{}
}

func (a *attempt) sendReply(ctx context.Context, t *remoteTask, r reply) error {
	if err := a.saveReply(ctx, reply{r.ID, r.Payload, true, t.text, t.textID}); err != nil {
		return err
	}
	var in a2awire.Input
	if fastjson.Strict(r.Payload, &in) == nil && in.Text != "" && len(in.Parts) == 0 { // any other field makes it data
		in.Parts = []a2awire.Part{a2awire.TextPart(in.Text)}
	} else if json.Unmarshal(r.Payload, &in) != nil || len(in.Parts) == 0 {
		in.Parts = []a2awire.Part{a2awire.PartOf(r.Payload)}
	}
	limited, cancel := context.WithTimeout(ctx, defaultSendTimeout)
	defer cancel()
	_, err := a.client.send(limited, &a2awire.Message{MessageID: r.ID, TaskID: t.id, Role: a2awire.RoleUser, Parts: in.Parts}, time.Time{})
	if err == nil {
		return a.finishReply(ctx)
	}
	wait, tries, now := dial.BackoffIn(err), a.failure.tries+1, time.Now()
	a.failure = replyFailure{err, tries, now.Add(cmp.Or(wait.Delay, dial.Pause(tries))), now.Add(wait.Delay)}
	if wait.NotDone || rejected(err) || errors.Is(err, errNotSent) {
		return a.saveReply(ctx, r)
	}
	return nil
}

func (a *attempt) saveReply(ctx context.Context, r reply) error {
	a.at.Reply = r
	return a.save(ctx, a.at)
}

// finishReply removes the current reply from the inbox and then from the checkpoint.
func (a *attempt) finishReply(ctx context.Context) error {
	read := api.MessagesRead{Recipient: a.Client.agent, MessageIDs: []string{a.at.Reply.ID}}
	if err := retry(ctx, func() error { return a.Cluster.ReadMessages(ctx, read) }); err != nil {
		return err
	}
	a.failure = replyFailure{}
	return a.saveReply(ctx, reply{})
}

// withReplyStatus returns the status to show for t. A question that has a reply is shown only if that was rejected.
func (a *attempt) withReplyStatus(t *remoteTask) *remoteTask {
	switch err := a.failure.err; {
	case err == nil || !t.interrupted():
		return t
	case permanent(err):
		return &remoteTask{state: t.state, text: fmt.Sprintf("The reply was rejected (%v). %s", err, t.text)}
	default:
		return &remoteTask{state: "REPLY_PENDING", text: err.Error()}
	}
}
