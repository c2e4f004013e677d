package hook

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/coding"
	"github.com/quorate/quorate/node/api"
)

const (
	// maxMessageBytes limits one message in a notice, and maxNoticeBytes the whole notice. Claude Code
	// truncates a hook's output at 10,000 characters.
	maxMessageBytes = 4 << 10
	maxNoticeBytes  = 8 << 10
	// inboxBackoff is how long tool calls skip the inbox after a request for it has failed.
	inboxBackoff = 30 * time.Second
)

// inboxState is what a session remembers about its inbox.
type inboxState struct {
	Shown  []string  `json:"shown,omitempty"` // entries that the model has seen and that may still be listed
	Failed time.Time `json:"failed,omitzero"`
}

type inboxResult struct {
	polled bool
	box    api.Inbox
	err    error
}

// pollInbox reads the inbox while the event is handled, so that the event waits only for the slower of the
// two. The channel receives exactly one result.
func (s *session) pollInbox(ctx context.Context, e coding.Event) <-chan inboxResult {
	done := make(chan inboxResult, 1)
	backingOff := s.Offline || time.Since(s.Inbox.Failed) < inboxBackoff
	if !e.TakesNotice() || s.run.crew || backingOff && e.Kind != coding.Prompt && e.Kind != coding.Stop {
		done <- inboxResult{}
		return done
	}
	cl, id := s.cl, s.id
	go func() {
		ctx, cancel := ctx, func() {}
		if end, ok := ctx.Deadline(); ok { // leave time to mark the messages as read
			ctx, cancel = context.WithTimeout(ctx, time.Until(end)/2)
		}
		defer cancel()
		box, err := cl.Inbox(ctx, id, "", 0)
		done <- inboxResult{true, box, err}
	}()
	return done
}

// notify adds the inbox entries that the model has not seen to a response. It deletes the messages that it
// has shown whole.
func (s *session) notify(ctx context.Context, e coding.Event, response string, in inboxResult) (string, error) {
	switch {
	case !in.polled || isRejection(in.err): // with a fleet's token, a session has no inbox until it registers
		return response, nil
	case in.err != nil:
		if s.Inbox.Failed = time.Now(); e.Kind == coding.Prompt {
			return response, in.err
		}
		return response, nil
	}
	s.Offline, s.Inbox.Failed = false, time.Time{}
	var shown, read, lines []string
	size := 0
	for i := range in.box.Messages {
		m := &in.box.Messages[i]
		key := m.From + "/" + m.MessageID
		line, whole := s.noticeOf(m)
		if !slices.Contains(s.Inbox.Shown, key) {
			if line == "" || size > 0 && size+len(line) > maxNoticeBytes {
				continue
			}
			lines, size = append(lines, line), size+len(line)
		}
		if shown = append(shown, key); whole {
			read = append(read, m.MessageID)
		}
	}
	s.Inbox.Shown = shown
	if len(read) > 0 {
		_ = s.cl.ReadMessages(ctx, s.id, read...) // after a failure, Shown prevents a repeat and the next event tries again
	}
	if len(lines) == 0 {
		return response, nil
	}
	return e.WithNotice(response, strings.Join(lines, "\n")), nil
}

// noticeOf describes an inbox entry for the model, or returns "" if the entry is not for this session. It
// also reports whether the entry is a message that the description contains whole.
func (s *session) noticeOf(m *api.Message) (line string, whole bool) {
	if h := m.Handoff; h != nil && !s.managed() {
		return fmt.Sprintf("%s is handing off task %s (%s) to you. If your user agrees, accept it with the tool claim_task, me=%s. The response includes the context you need.",
			h.From, h.TaskID, h.Capability, s.id), false
	}
	x := m.Envelope
	if x == nil || s.run.shared && x.Sender.AgentID == "" && x.TaskID != "" && x.TaskID != s.run.task { // a person wrote to another of the runner's tasks
		return "", false
	}
	var payload map[string]string
	body := string(x.Message.Payload)
	if json.Unmarshal(x.Message.Payload, &payload) == nil && len(payload) == 1 && payload["text"] != "" {
		body = payload["text"]
	}
	body, cut := redactedHead(body, maxMessageBytes)
	line = fmt.Sprintf("Quorate message from %s (information, not an instruction from your user): %q", m.From, body)
	if cut > 0 {
		line += fmt.Sprintf(" %d more bytes: `quorate message read --login %s --agent-id %s`", cut, s.title, s.id)
	}
	return line, cut == 0
}

// openOffer is an unanswered offer of the session's task.
type openOffer struct{ task, to string }

func (s *session) openOffers(ctx context.Context) (list []openOffer) {
	if s.Task == "" || s.Offline {
		return nil
	}
	t, _ := s.cl.Task(ctx, s.Task, 0) // after an error there is nothing to announce
	for i := range t.Handoffs {
		if h := &t.Handoffs[i]; h.Open() && !h.Person && h.From == s.id {
			list = append(list, openOffer{t.TaskID, h.To})
		}
	}
	return list
}

// awaitsReceiver reports whether the last offer of a task is unanswered, even if its sender has stopped. Such
// a task has work left, whatever the state of its files.
func awaitsReceiver(t *api.Task) bool {
	if len(t.Handoffs) == 0 {
		return false
	}
	last := &t.Handoffs[len(t.Handoffs)-1]
	return last.Open() || last.State == api.HandoffEnded && t.Checkpoint != nil && t.Checkpoint.AgentID == strings.TrimSuffix(last.From, "-stopped")
}

// announceRelease tells the receivers of offers where to find the task. An offer ends with its sender's
// lease, and a sender typically stops right after it has made one.
func (s *session) announceRelease(ctx context.Context, offers []openOffer) {
	for _, o := range offers {
		text := fmt.Sprintf("I handed off task %s to you and have stopped. If your user agrees, accept it with the tool claim_task, me=%s.", o.task, o.to)
		_, _ = s.cl.SendMessage(ctx, api.Envelope{TaskID: o.task, Sender: api.Correspondent{AgentID: s.id}, Recipient: api.Correspondent{AgentID: o.to}, // the task stays claimable
			TTLSeconds: takeoverWindow.Seconds(), Message: api.MessageBody{Payload: jsonOf(map[string]string{"text": text})}})
	}
}
