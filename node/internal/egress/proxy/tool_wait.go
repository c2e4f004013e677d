package proxy

import (
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
)

// waitHeader tells an SDK that no tool has run, and that the caller's task waits if its attempt fails.
const waitHeader = "Quorate-Wait"

// The values of waitHeader.
const (
	waitForApproval = "approval"
	waitForOutage   = "outage"
)

// markWait sets waitHeader, or removes an origin's.
func (c *call) markWait(h http.Header) {
	h.Del(waitHeader)
	if c.waitsFor != "" {
		h.Set(waitHeader, c.waitsFor)
	}
}

// ranNoTool reports whether the call is an MCP request that has certainly run no tool. A client does not wait for its
// other messages, so their failure explains nothing.
func (c *call) ranNoTool() bool {
	if c.message == nil || c.exempt() {
		return false
	}
	if strings.HasPrefix(c.message.Method, "tasks/") { // a tool is running, and another attempt would start it again
		return false
	}
	return c.tool == nil || !c.wasSent() || slices.Contains(turnedAway, c.status)
}

// serverDown holds the statuses with which a gateway answers for a stopped server.
var serverDown = []int{http.StatusBadGateway, http.StatusServiceUnavailable}

const probeTimeout = 2 * time.Second

// isServerDown reports whether a gateway has failed a tool call, and fails a ping too. The task then waits as if its own
// ping had failed. The call's outcome stays unknown, because the server may have stopped during the call.
func (c *call) isServerDown() bool {
	if !slices.Contains(serverDown, c.status) || !c.atOrigin(c.outgoing.URL) {
		return false
	}
	ctx, cancel := context.WithTimeout(c.outgoing.Context(), probeTimeout)
	defer cancel()
	request := c.outgoing.Clone(ctx)
	ping := `{"jsonrpc":"2.0","id":"` + rand.Text() + `","method":"ping"}`
	setBody(request, int64(len(ping)), func() io.Reader { return strings.NewReader(ping) })
	request.Header.Set("Mcp-Method", "ping")
	request.Header.Del("Mcp-Name")
	response, err := c.n.relay.Transport.RoundTrip(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return slices.Contains(serverDown, response.StatusCode)
}

// noteRequest lets the calling task wait for the approval of an action, if that task is known.
func (t *toolCall) noteRequest(ctx context.Context, action string) error {
	if len(t.creators) != 1 {
		return nil
	}
	waits, err := t.call.n.tasks.NoteToolRequest(ctx, t.creators[0], action, false)
	if waits {
		t.call.waitsFor = waitForApproval
	}
	return err
}

// noteDecision reverses noteRequest for an attempt that has called again, and has met the decision.
func (t *toolCall) noteDecision(ctx context.Context, action string) error {
	if len(t.creators) != 1 {
		return nil
	}
	_, err := t.call.n.tasks.NoteToolRequest(ctx, t.creators[0], action, true)
	return err
}
