package driver

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
)

const (
	// limitWait is how long Claude Code may take to end or to change models after a usage limit.
	limitWait = 30 * time.Second
	// maxSubagents limits the responses whose tokens are tracked at the same time.
	maxSubagents = 1024
)

// claudeLine holds the fields that the driver reads, for all types of lines.
type claudeLine struct {
	Type, Subtype string
	Session       string `json:"session_id"`
	Parent        string `json:"parent_tool_use_id"` // set for a subagent
	Model         string
	Message       claudeMessage
	Event         struct {
		Type    string
		Message claudeMessage
		Usage   claudeUsage
	}
	Error      string
	RetryCode  int     `json:"error_status"`
	RetryDelay float64 `json:"retry_delay_ms"`
	Limit      struct {
		Status         string
		ResetsAt       float64
		IsUsingOverage bool
	} `json:"rate_limit_info"`

	// The result. A field of type any must not be taken for zero if it is malformed.
	IsError    any `json:"is_error"`
	Cost       any `json:"total_cost_usd"`
	Result     string
	Errors     []string
	Status     int    `json:"api_error_status"`
	Terminal   string `json:"terminal_reason"`
	Usage      claudeUsage
	ModelUsage map[string]struct{ OutputTokens uint64 }
	Denials    []struct {
		Tool  string      `json:"tool_name"`
		Input claudeInput `json:"tool_input"`
	} `json:"permission_denials"`
}

type claudeMessage struct {
	ID, Model string
	Usage     claudeUsage
	Content   []struct {
		Type, Text, Name string
		Input            claudeInput
	}
}

// claudeInput is the input of a tool call.
type claudeInput struct {
	File                                                string `json:"file_path"`
	Command, Pattern, URL, Query, Description, Question string
	Questions                                           []struct {
		Question string
		Options  []struct{ Label string }
	}
}

func (in claudeInput) subject() string {
	return cmp.Or(in.File, in.Command, in.Pattern, in.URL, in.Query, in.Description)
}

func (in claudeInput) question() string {
	lines := []string{in.Question}
	for _, q := range in.Questions {
		var labels []string
		for _, o := range q.Options {
			labels = append(labels, o.Label)
		}
		if len(labels) > 0 {
			q.Question += " (" + strings.Join(labels, " / ") + ")"
		}
		lines = append(lines, q.Question)
	}
	return messageTail(strings.Join(lines, "\n"))
}

// claudeStream parses `claude -p --output-format stream-json`.
type claudeStream struct {
	*stream
	cost     claudeCost
	model    string    // of the session, for messages that name none
	apiError string    // the code of the last failed request, until the next response
	giveUpAt time.Time // set while a usage limit is in force
}

func newClaudeStream(ctx context.Context, t Turn, price PriceFunc) *claudeStream {
	return &claudeStream{stream: newStream("claude", t), cost: newClaudeCost(ctx, t, price)}
}

func (s *claudeStream) parse(line []byte) bool {
	var l claudeLine
	if !decodeLine(line, &l) {
		return false
	}
	switch {
	case l.Type == "system" && l.Subtype == "init":
		s.model = l.Model
		s.setConversation(l.Session)
	case l.Type == "system" && l.Subtype == "api_retry":
		var at time.Time
		if l.RetryDelay > 0 && l.RetryDelay <= float64(maxReset.Milliseconds()) {
			at = time.Now().Add(time.Duration(l.RetryDelay) * time.Millisecond)
		}
		s.out.Cause = requestCause(l.RetryCode) // it may fall silent or crash while it retries
		s.retrying(errorStatus(l.RetryCode, l.Error), fmt.Sprintf("the request failed with status %d (%s)", l.RetryCode, l.Error), at)
	case l.Type == "rate_limit_event" && l.Limit.Status == "rejected" && !l.Limit.IsUsingOverage:
		s.limitEnds = plausibleReset(time.Unix(int64(min(l.Limit.ResetsAt, 1e12)), 0), time.Now())
		s.fail(Limited, "the usage limit was reached")
		s.giveUpAt = time.Now().Add(limitWait)
	case l.Type == "stream_event" && l.Event.Type == "message_start":
		s.progress()
		s.count(l.Parent, &l.Event.Message, l.Event.Message.Usage)
	case l.Type == "stream_event" && l.Event.Type == "message_delta":
		s.count(l.Parent, nil, l.Event.Usage)
	case l.Type == "stream_event":
		s.giveUpAt = time.Time{} // a response is still arriving
	case l.Type == "assistant":
		s.assistant(&l)
	case l.Type == "result":
		s.result(&l)
	}
	return true
}

func (s *claudeStream) count(parent string, m *claudeMessage, u claudeUsage) {
	if m != nil {
		s.cost.begin(parent, m.ID, cmp.Or(m.Model, s.model))
	}
	if s.cost.update(parent, u) {
		s.events.send(Event{Usage: new(s.total())})
	}
}

func (s *claudeStream) assistant(l *claudeLine) {
	if l.Error != "" || l.Message.Model == "<synthetic>" { // Claude Code's own words
		for _, c := range l.Message.Content {
			if l.Error != "" && l.Parent == "" {
				s.apiError = l.Error
				s.fail(errorStatus(l.Status, l.Error+" "+c.Text), c.Text)
			}
		}
		return
	}
	s.progress()
	s.apiError = ""
	for _, c := range l.Message.Content {
		switch {
		case c.Type == "text" && l.Parent == "":
			s.say(c.Text)
		case c.Type == "tool_use":
			s.events.send(Event{Activity: s.describe(c.Name, c.Input.subject())})
			if c.Name == "AskUserQuestion" && l.Parent == "" {
				s.out.Question = c.Input.question()
			}
		}
	}
	s.count(l.Parent, &l.Message, l.Message.Usage)
}

func (s *claudeStream) result(l *claudeLine) {
	if s.out.Conversation == "" {
		s.setConversation(l.Session)
	}
	for _, d := range l.Denials {
		if d.Tool == "AskUserQuestion" {
			s.out.Question = cmp.Or(d.Input.question(), s.out.Question, "The agent tried to ask a question.")
		} else {
			s.deny(s.describe(d.Tool, d.Input.subject()))
		}
	}
	text := strings.TrimSpace(l.Result + "\n" + strings.Join(l.Errors, "\n"))
	switch {
	case l.Subtype == "error_max_budget_usd":
		s.fail(Capped, cmp.Or(text, "claude reached its cost cap"))
	case l.IsError != nil && l.IsError != false || l.Status >= 400 || strings.HasPrefix(l.Subtype, "error"):
		status := errorStatus(l.Status, text)
		if status == Failed && l.Status == 0 && (s.out.Status == Limited || s.out.Status == Unauthorized) && !strings.HasPrefix(l.Subtype, "error_max") {
			status = s.out.Status // from an earlier line
		}
		s.fail(status, cmp.Or(text, s.out.Reason, l.Terminal, l.Subtype))
		s.out.Cause = s.cause(l)
	case l.IsError == nil && l.Subtype != "success":
		s.fail(Failed, "claude wrote a result that is neither a success nor an error")
	case l.Terminal != "" && l.Terminal != "completed":
		s.fail(Failed, joinReason("claude stopped early ("+l.Terminal+")", text))
	default:
		s.progress()
		s.out.Status = Finished
		if messageTail(text) != s.out.Message {
			s.say(text)
		}
	}
	s.cost.settle(l, s.worked)
	s.ended = true
}

// cause classifies a result that is an error. After a failed request, its subtype is still "success".
func (s *claudeStream) cause(l *claudeLine) Cause {
	unexplained := s.apiError == "" || s.apiError == "unknown"
	switch {
	case l.Status != 0:
		return requestCause(l.Status)
	case s.apiError == "server_error", s.apiError == "overloaded":
		return Unavailable
	case l.Subtype == "success" && unexplained:
		return RequestFailed
	}
	return OtherError
}

func (s *claudeStream) poll() {
	if s.out.Status != Limited {
		s.giveUpAt = time.Time{}
	} else if !s.giveUpAt.IsZero() && time.Now().After(s.giveUpAt) {
		s.giveUp()
	}
}

func (s *claudeStream) total() Usage { return s.cost.usage() }
