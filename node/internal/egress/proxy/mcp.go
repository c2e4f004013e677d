package proxy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/egress/budget"
	"github.com/quorate/quorate/node/internal/egress/mcpwire"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// serveMCP is Serve for a credential whose origin is an MCP server. It refuses a message in JSON-RPC, because clients
// end their session after an error in any other form.
func (n *Proxy) serveMCP(c *call, w http.ResponseWriter, r *http.Request) error {
	c.message = new(mcpwire.Message)
	acceptsEvents := has(r.Header.Values("Accept"), eventStreamType)
	if r.Method == http.MethodGet && r.ContentLength == 0 && acceptsEvents {
		return n.serveStream(c, w, r)
	}
	endsSession := r.Method == http.MethodDelete && r.ContentLength == 0
	if r.Method != http.MethodPost && !endsSession {
		w.Header().Set("Allow", "GET, POST, DELETE")
		return problem.MethodNotAllowed.Errorf("credential %s is for an MCP server, and does not forward this %.16s request", c.name, r.Method).
			WithHint("use POST for a message, GET with Accept: text/event-stream for a stream, or DELETE without a body to end a session")
	}
	defer c.held.close()
	if !endsSession {
		body, err := c.readMessage(r)
		if err != nil {
			return err
		}
		if err := c.classify(body, r.Header); err != nil {
			e := problem.CallNotAllowed.Errorf("credential %s forwards only MCP messages that it can classify, and %s", c.name, text.Redact(err.Error())).
				WithHint("send one JSON-RPC message of the Model Context Protocol in each request")
			n.refuseMessage(c, w, e, err)
			return nil
		}
	}
	r, err := c.withOwnAgents(r)
	if err == nil {
		err = n.begin(c, w, r)
	}
	if err == nil && c.tool != nil {
		err = c.tool.admit(r.Context())
	}
	switch {
	case err != nil && endsSession:
		return err
	case err != nil:
		n.refuseMessage(c, w, problem.From(err), nil)
		return nil
	case c.tool != nil:
		return c.tool.forward(w, r)
	case c.message.Method == "subscriptions/listen":
		endOnDrain(r.Context())
	}
	return n.forward(c, w, r)
}

// errNoStream refuses GET with the status after which a client continues without the stream.
func (c *call) errNoStream(reason string) *api.Error {
	return problem.MethodNotAllowed.Errorf("credential %s does not forward this GET request: %s", c.name, reason).WithHint("use the URL of the server's MCP endpoint")
}

// readMessage holds the whole request body, and returns it.
func (c *call) readMessage(r *http.Request) ([]byte, error) {
	limit := min(mcpwire.MaxMessageBytes, c.n.cfg.MaxCallBytes)
	if r.ContentLength > limit {
		return nil, problem.CallTooLarge(limit)
	}
	if err := c.holdBody(r, limit); err != nil {
		return nil, err
	}
	if c.held.size > limit {
		return nil, problem.CallTooLarge(limit)
	}
	body := make([]byte, c.held.size)
	if _, err := io.ReadFull(c.held.reader(), body); err != nil {
		return nil, problem.Internal(err)
	}
	return body, nil
}

// classify sets the call's message, and its tool if it is a tool call.
func (c *call) classify(body []byte, h http.Header) (err error) {
	if *c.message, err = mcpwire.Parse(body); err != nil {
		return err
	}
	if err := c.message.CheckHeaders(h); err != nil {
		return err
	}
	if c.message.Kind == mcpwire.ToolCall {
		c.tool = &toolCall{call: c}
	}
	return nil
}

// exempt reports whether budgets and holds ignore the call. A subscription would occupy a slot for hours, and a tool
// call that has the last slot may wait for the client's response or cancellation.
func (c *call) exempt() bool { return c.message != nil && c.message.Kind == mcpwire.Signal }

// usesNoBudget reports whether budgets ignore the call. That includes a task's session messages, for two reasons. All
// deferred tasks connect again at a reset, which would spend the budget before the first tool call. And Python's MCP
// client lists the tools after a tool has run, so a refusal would make the task repeat that tool.
func (c *call) usesNoBudget() bool {
	return c.exempt() || c.who.Task != "" && c.isSessionMessage()
}

// recordedPath returns the path for the call's audit record. It names the method and tool of an MCP message.
func (c *call) recordedPath() string {
	if c.message == nil {
		return shorten(c.place.escaped)
	}
	path, label := spec.Truncate(c.place.escaped, maxTextBytes/4), c.message.Method
	if c.message.Kind == mcpwire.ToolCall {
		label += " " + c.message.Name
	}
	if mentions(c.place.escaped+label, c.token) {
		return "(withheld)"
	}
	if label == "" {
		return path
	}
	return shorten(path + " (" + text.Header(text.Redact(label), maxTextBytes) + ")")
}

// refuseMessage records and answers a message that is not forwarded. malformed is the error of classify, or nil.
func (n *Proxy) refuseMessage(c *call, w http.ResponseWriter, e *api.Error, malformed error) {
	n.recordRefusal(c.in.Context(), c, e)
	e = c.noteRefusal(e)
	if c.waitsFor == waitForLimit && e.After > 0 {
		w.Header().Set("Retry-After-Ms", strconv.Itoa(e.After))
	}
	message := "Quorate did not send this to the server: " + strings.TrimSuffix(e.Detail, ".") + "."
	if e.Hint != "" {
		message += " Remedy: " + strings.TrimSuffix(e.Hint, ".") + "."
	}
	if c.tool != nil {
		if _, lost := c.tool.revokedClasses(); lost != "" {
			message += " The agent has lost task " + lost + ", whose data classes still apply to calls without the " + taskHeader + " header."
		}
	}
	response := mcpwire.RPCError(c.message.ID, malformed, message, e)
	if c.tool != nil && !c.message.WantsJob {
		response = mcpwire.ToolError(c.message.ID, message, e, c.waitsFor)
	}
	markError(w.Header(), c, e)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(c.refusalStatus(e, malformed))
	_ = json.NewEncoder(w).Encode(response) // fails only if the caller disconnected
}

// refusalStatus returns the HTTP status with which a server would refuse the message.
func (c *call) refusalStatus(e *api.Error, malformed error) int {
	unknownRequest := errors.Is(malformed, mcpwire.ErrUnknownMethod) && c.message.ID != nil
	switch {
	case unknownRequest && mcpwire.IsStateless(c.in.Header):
		return http.StatusNotFound
	case unknownRequest, c.tool != nil: // a client may try an extension, and continue without it
		return http.StatusOK
	case errors.Is(malformed, mcpwire.ErrHeaderMismatch):
		return http.StatusBadRequest
	}
	return e.Status
}

// recordRefusal adds a refused message to the audit log, and frees its share of the budgets.
func (n *Proxy) recordRefusal(ctx context.Context, c *call, e *api.Error) {
	_ = ops.Denied(ctx, "use_credential", e) // returns e
	if c.taken == nil {
		caller := api.CallerOf(ctx)
		record := control.Call{Credential: c.name, Actor: caller.Name, Method: c.in.Method, Path: c.recordedPath()}
		c.who.attribute(&record)
		record.Fleet = cmp.Or(record.Fleet, caller.Fleet)
		ticket, err := n.budgets.Admit(ctx, budget.Request{Call: record, Free: true, Exempt: true})
		if err != nil { // the audit log is unavailable, which may be the reason for the refusal
			return
		}
		c.taken = ticket
	}
	record := c.taken.Call
	record.Status = uint32(e.Status)
	n.budgets.Settle(c.taken, record, "")
}
