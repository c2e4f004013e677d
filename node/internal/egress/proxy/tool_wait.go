package proxy

import (
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// waitHeader tells an SDK that no tool has run, and that the caller's task waits if its attempt fails.
const waitHeader = "Quorate-Wait"

// toolRanHeader tells an SDK that a tool may have run, so that a replay of the calling code would repeat it.
const toolRanHeader = "Quorate-Tool-Ran"

// The values of waitHeader.
const (
	waitForApproval = "approval"
	waitForOutage   = "outage"
	waitForLimit    = "limit" // a budget, a quota or a pause
)

// noteRefusal decides whether the caller's task waits for the end of the proxy's own refusal. It returns the error for
// the caller, which has the delay of a limit. Only a limit per task has none, and the cluster then fails the task.
func (c *call) noteRefusal(e *api.Error) *api.Error {
	hasTask := c.who.Task != "" || c.leaseName().Task != ""
	if !hasTask || c.waitsFor != "" || !c.ranNoTool() {
		return e
	}
	switch {
	case e.Code == "budget_spent": // Proxy.refused has told all nodes
		c.waitsFor = waitForLimit
	case e.Code == "paused", e.Status == http.StatusTooManyRequests:
		c.waitsFor = waitForLimit
		return c.deferForUnknownEnd(e)
	case e.Code == "call_not_allowed": // an identical call may be having the effect, which the caller must learn
	case e.Retry != api.RetryNo:
		c.waitsFor = waitForOutage
	}
	return e
}

// deferForUnknownEnd defers the caller's task for a limit whose end is unknown. The delay grows while the limit lasts.
func (c *call) deferForUnknownEnd(e *api.Error) *api.Error {
	now := c.n.LedgerMillis()
	until := c.n.unstated.extend(limitKey{c.name, e.Code}, now) // an MCP server has no models
	if c.who.Task != "" {                                       // otherwise c.tasks may select other callers' tasks
		c.n.throttle(c, lease.Throttle{UntilMillis: until, Reason: e.Detail})
	}
	delayed := *e
	delayed.After = int(until - now)
	return &delayed
}

// markWait sets waitHeader, checkHeader and toolRanHeader, or removes an origin's.
func (c *call) markWait(h http.Header) {
	h.Del(checkHeader)
	if c.offersCheck {
		h.Set(checkHeader, checkWaiting)
	}
	h.Del(toolRanHeader)
	if c.tool != nil && !c.ranNoTool() {
		h.Set(toolRanHeader, "true")
	}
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

// noteDecision removes an approved or rejected action from the calling task's pending approval requests.
//
// While noteRequest's record exists, a retryable failure of the task counts as a wait for the approval. That is wrong
// once the attempt has seen the decision. For example, a handler repeats a tool call until it is approved, and then
// fails for an unrelated reason: that failure must count as an ordinary one. So a call that finds the action decided
// removes the record. Like noteRequest, it does nothing unless exactly one task can have made the call.
func (t *toolCall) noteDecision(ctx context.Context, action string) error {
	if len(t.creators) != 1 {
		return nil
	}
	_, err := t.call.n.tasks.NoteToolRequest(ctx, t.creators[0], action, true)
	return err
}
