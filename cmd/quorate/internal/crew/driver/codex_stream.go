package driver

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/quorate/quorate/cmd/quorate/internal/lazyregexp"
)

// codexLine holds the fields that the driver reads, for all types of lines.
type codexLine struct {
	Type, Message string
	Thread        string `json:"thread_id"`
	Error         struct{ Message string }
	Usage         *codexUsage // of the whole conversation
	Item          codexItem
}

type codexItem struct {
	Type, Status, Text, Message, Command, Server, Tool, Query string

	Output    string   `json:"aggregated_output"`
	Receivers []string `json:"receiver_thread_ids"`
	Changes   []struct{ Path string }
	Error     struct{ Message string }
}

var (
	// codexShell matches the shell that Codex puts around a command.
	codexShell = lazyregexp.New(`(?s)^\S*sh -l?c (?:'(.*)'|"(.*)"|(\S+))$`)
	// codexSandboxError matches the output of a command that the sandbox stopped, or could not start.
	codexSandboxError = lazyregexp.New(`(?m)Read-only file system|Operation not permitted|^bwrap: `)
)

// codexStream parses `codex exec --json`.
type codexStream struct {
	*stream
	cost     *codexCost
	lastCall string
}

func newCodexStream(ctx context.Context, t Turn, c codexConfig, price PriceFunc) *codexStream {
	return &codexStream{stream: newStream("codex", t), cost: newCodexCost(ctx, t, c, price)}
}

func (s *codexStream) parse(line []byte) bool {
	var l codexLine
	if !decodeLine(line, &l) {
		return false
	}
	switch l.Type {
	case "thread.started":
		s.setConversation(l.Thread)
		s.cost.setThread(s.out.Conversation)
	case "item.started", "item.completed":
		s.item(&l.Item, l.Type == "item.completed")
		s.poll()
	case "error":
		if !s.ended {
			s.retrying(errorStatus(0, l.Message), l.Message, time.Time{})
		}
	case "turn.failed":
		text := cmp.Or(l.Error.Message, s.out.Reason)
		status, earlier := errorStatus(0, text), s.out.ResetsAt
		if s.fail(status, text); s.out.ResetsAt.IsZero() && earlier.After(time.Now()) {
			s.out.ResetsAt = earlier // from the preceding error line
		}
		s.out.Cause = RequestFailed
		s.ended = true
	case "turn.completed":
		s.progress()
		s.out.Status, s.ended = Finished, true
		s.cost.settle(l.Usage)
	}
	return true
}

func (s *codexStream) item(it *codexItem, completed bool) {
	var call string
	denied := it.Status == "declined"
	switch it.Type {
	case "error": // a warning
		s.events.log(shortLine(it.Message))
		return
	case "agent_message":
		s.say(it.Text)
	case "command_execution":
		call = s.describe("Run", codexShell().ReplaceAllString(it.Command, "$1$2$3"))
		denied = denied || it.Status == "failed" && codexSandboxError().MatchString(it.Output)
	case "file_change":
		call = "Edit"
		for _, c := range it.Changes {
			call = s.describe(call, c.Path)
		}
		denied = denied || it.Status == "failed" // Codex gives no reason
	case "mcp_tool_call":
		call = s.describe(it.Server, it.Tool)
		denied = denied || strings.Contains(it.Error.Message, "approval")
	case "web_search":
		call = s.describe("Search", it.Query)
	case "collab_tool_call":
		call = s.describe("Subagent", it.Tool)
		s.cost.addSubagents(it.Receivers)
	case "reasoning":
	default:
		return
	}
	if !s.ended {
		s.progress()
	}
	if denied {
		s.deny(call)
	}
	// Some items have only one of the two lines.
	if call != "" && (!completed || call != s.lastCall) {
		s.lastCall = call
		s.events.send(Event{Activity: call})
	}
}

func (s *codexStream) poll() {
	if s.cost.read(false) {
		s.worked = true
		s.events.send(Event{Usage: new(s.cost.usage())})
	}
}

func (s *codexStream) total() Usage {
	s.cost.read(true)
	s.worked = s.worked || s.cost.used
	return s.cost.usage()
}
