package proxy

import (
	"bytes"
	"cmp"
	"io"
	"net/http"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/egress/mcpwire"
)

// relayMCP returns the body of an MCP server's response. Reading it settles an action just before the caller can see the
// outcome.
func (c *call) relayMCP(r *http.Response, body io.Reader, stream bool) (io.Reader, error) {
	succeeded := r.StatusCode/100 == 2
	if c.message.Method == "prompts/get" {
		c.n.NotePrompt(c.ruledFleet(), c.name, c.message.Name)
	}
	switch {
	case c.tool != nil && c.wasTurnedAway():
		return c.tool.endRejected(body), nil
	case succeeded && stream:
		forgetLength(r)
		events := &eventRelay{call: c, events: mcpwire.NewEventReader(body), body: r.Body, retry: defaultRetry}
		if l := c.listener; l != nil && l.reconnection != nil {
			events.reconnection = l.reconnection
			events.unread = l.reconnection.event(l.reconnection.afterLoss)
		}
		r.Body = events
		return events, nil
	case succeeded && c.in.Method == http.MethodGet: // no rule would have seen this read
		return nil, c.errNoStream("the server's response is not a stream of events")
	case succeeded && c.message.Method == "tools/list":
		list, err := io.ReadAll(io.LimitReader(body, mcpwire.MaxEventBytes))
		list, changed := mcpwire.HideTools(list, c.hidesTool)
		if changed {
			forgetLength(r)
		}
		return io.MultiReader(bytes.NewReader(list), body), err
	case c.in.Method != http.MethodPost:
		return body, nil
	}
	return &watchedBody{Reader: body, call: c, watcher: mcpwire.Watcher{Stream: stream}}, nil
}

// hidesTool reports whether a rule denies every call of a tool in the caller's fleet.
func (c *call) hidesTool(tool string) bool {
	return c.n.tasks.AlwaysRefused(c.ruledFleet(), c.name, tool)
}

// ruledFleet returns the fleet whose rules apply to the caller.
func (c *call) ruledFleet() string {
	return cmp.Or(c.who.Fleet, api.CallerOf(c.in.Context()).Fleet, api.DefaultFleet)
}

// watchedBody is a response with one message.
type watchedBody struct {
	io.Reader
	call     *call
	watcher  mcpwire.Watcher
	answered bool
}

func (b *watchedBody) Read(p []byte) (int, error) {
	size, err := b.Reader.Read(p)
	if !b.answered && b.watcher.Feed(p[:size]) != mcpwire.Unanswered {
		b.answered = true
		b.call.noteReport(b.watcher.Report())
	}
	return size, err
}

// answeredTool returns the tool call whose response this call relays, or nil.
func (c *call) answeredTool() *toolCall { return cmp.Or(c.tool, c.resumed) }

// noteReport settles the action that a server's message is about, if there is one.
func (c *call) noteReport(report mcpwire.Report) {
	switch tool := c.answeredTool(); {
	case c.status >= http.StatusInternalServerError && !report.IsRPC: // a gateway does not know the outcome
	case tool != nil && report.Outcome != mcpwire.JobNotice:
		tool.end(tool.endingOf(report))
	default:
		c.noteJob(report)
	}
}
