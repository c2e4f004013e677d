package proxy

// A server that gives its events IDs may close a response's stream early, and expects GET with Last-Event-ID. The proxy
// makes that request itself, so that the call keeps its lease and its share of the budgets.
//
// Invariants:
//   - The caller gets no part of an event that the server will send again.
//   - Only GET is repeated, never the caller's message.

import (
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/mcpwire"
)

const (
	eventStreamType   = "text/event-stream"
	lastEventIDHeader = "Last-Event-Id"

	defaultRetry   = time.Second // before a reconnection, unless the server sets a delay
	minRetry       = 50 * time.Millisecond
	maxResumeTries = 5 // in a row
)

// eventRelay relays an MCP server's stream event by event.
type eventRelay struct {
	call   *call
	events *mcpwire.EventReader
	body   io.Closer // of the current connection

	watcher  *mcpwire.Watcher // of the current event; nil after its report
	answered bool
	lastID   string // the server's
	retry    time.Duration

	reconnection *reconnection // nil unless a Go client listens

	unread []byte
	err    error // follows unread
}

func (e *eventRelay) Read(p []byte) (int, error) {
	for len(e.unread) == 0 {
		if e.err != nil {
			return 0, e.err
		}
		continued := e.events.InOversized()
		e.unread, e.err = e.next()
		if e.reconnection != nil {
			e.unread, e.err = e.steer(e.unread, continued, e.err)
		}
	}
	size := copy(p, e.unread)
	e.unread = e.unread[size:]
	return size, nil
}

func (e *eventRelay) Close() error { return e.body.Close() }

func (e *eventRelay) next() ([]byte, error) {
	if !e.events.InOversized() {
		e.watcher = &mcpwire.Watcher{Stream: true}
	}
	event, whole, err := e.events.Next()
	if e.watcher != nil && e.watcher.Feed(event) != mcpwire.Unanswered {
		report := e.watcher.Report()
		e.watcher = nil
		e.answered = e.answered || report.Outcome != mcpwire.JobNotice
		e.call.noteReport(report)
	}
	switch {
	case whole:
		return e.edit(event), nil
	case err == nil: // the ID of an oversized event is not read, and an earlier one would replay the event
		e.lastID = ""
	case err != errResponseTooLarge && e.resume():
		return nil, nil
	}
	return event, err
}

// edit notes the stream's position, and returns the event for the caller.
func (e *eventRelay) edit(event mcpwire.Event) mcpwire.Event {
	c, tool := e.call, e.call.answeredTool()
	retry, _ := event.Field("retry")
	if delay, err := strconv.ParseUint(string(retry), 10, 32); err == nil {
		e.retry = max(millis(int64(delay)), minRetry)
	}
	id, hasID := event.Field("id")
	if hasID {
		e.lastID = string(id)
	}
	if tool != nil && tool.masked != nil && e.answered {
		event = tool.masked.maskEvent(event)
	}
	mayListTools := c.message.Method == "tools/list" || c.in.Method == http.MethodGet
	switch {
	case tool != nil && len(id) > 0:
		return event.With("id", []byte(tool.tagEventID(e.lastID)))
	case tool == nil && mayListTools && e.answered:
		data, _ := event.Field("data")
		if list, changed := mcpwire.HideTools(data, c.hidesTool); changed {
			return event.With("data", list)
		}
	}
	return event
}

// resume reconnects if the stream still owes a response, and reports whether it has.
func (e *eventRelay) resume() bool {
	c := e.call
	owesResponse := c.message.Kind != mcpwire.Signal && !e.answered
	if !owesResponse || e.lastID == "" || c.outgoing.URL.Host != c.origin.Host {
		return false
	}
	request := c.resumeRequest(e.lastID)
	for try := range maxResumeTries {
		if !route.Sleep(request.Context(), e.retry+time.Duration(try)*defaultRetry) {
			return false
		}
		response, err := c.n.relay.Transport.RoundTrip(request)
		if err != nil {
			continue
		}
		_ = e.body.Close() // has ended, or is of no use
		e.body = response.Body
		status := response.StatusCode
		// 409: the server has not yet noticed the end of the last connection.
		if status >= http.StatusInternalServerError || status == http.StatusConflict || status == http.StatusTooManyRequests {
			continue
		}
		body, err := c.decodeBody(response)
		if err != nil || status != http.StatusOK || !isEventStream(response) {
			break
		}
		e.events = mcpwire.NewEventReader(body)
		return true
	}
	if c.tool != nil { // the caller's own request would fail too
		c.tool.resumable = false
	}
	return false
}

func (c *call) resumeRequest(lastID string) *http.Request {
	r := c.outgoing.Clone(c.outgoing.Context())
	r.Method = http.MethodGet
	setBody(r, 0, nil)
	for _, name := range []string{"Content-Type", "Content-Encoding", "Mcp-Method", "Mcp-Name"} {
		r.Header.Del(name)
	}
	r.Header.Set("Accept", eventStreamType)
	r.Header.Set(lastEventIDHeader, lastID)
	return r
}
