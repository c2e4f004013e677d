package proxy

// The Go MCP client ends its whole session if it cannot reopen its listening stream: after five failed connections, after
// any error status, or at the sixth break without a new event ID. Other clients only lose the stream. The proxy therefore
// adds events without data to the stream of a Go client, whose id and retry fields control the reconnection.
//
// Invariants:
//   - Each connection has a new event ID. The server gets back only its own ID.
//   - The client reconnects only if this node has just asked for it, or if the client has sent reconnectHeader.
//   - A reconnection gets no error status from the server or from the credential's checks.
//   - The client gets no unfinished event below the size limit, because it would treat that as corruption.

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/mcpwire"
)

const (
	// reconnectHeader is "true" if the client should also reopen its stream after it has lost the node.
	reconnectHeader = "X-Quorate-Reconnect"

	listenIDPrefix = "quorate-listen~" // followed by NONCE~ID; package durable recognizes it
	neverRetry     = 10 * 365 * 24 * time.Hour
)

// reconnection is the state of a Go client's listening stream.
type reconnection struct {
	reopened  bool
	lastID    string        // the server's
	afterLoss time.Duration // the client's delay if the connection breaks
}

// findReconnection restores the server's event ID in a request. It returns nil unless a Go client wants to listen.
func findReconnection(r *http.Request) *reconnection {
	tagged, reopened := strings.CutPrefix(r.Header.Get(lastEventIDHeader), listenIDPrefix)
	opens := tagged == "" && strings.HasPrefix(r.UserAgent(), "Go-http-client/")
	if !reopened && !opens {
		return nil
	}
	state := &reconnection{reopened: reopened, afterLoss: neverRetry}
	if r.Header.Get(reconnectHeader) == "true" {
		state.afterLoss = defaultRetry
	}
	_, state.lastID, _ = strings.Cut(tagged, "~")
	r.Header.Del(lastEventIDHeader)
	if state.lastID != "" {
		r.Header.Set(lastEventIDHeader, state.lastID)
	}
	return state
}

// event sets the client's position and delay. Its first byte completes a preceding CRLF.
func (r *reconnection) event(retry time.Duration) []byte {
	return fmt.Appendf(nil, "\nid: %s%s~%s\nretry: %d\n\n", listenIDPrefix, rand.Text(), r.lastID, retry.Milliseconds())
}

// follow returns a whole event of the server, and after it one that overrides its id and retry fields.
func (r *reconnection) follow(event mcpwire.Event) []byte {
	id, hasID := event.Field("id")
	if hasID {
		r.lastID = string(id)
	}
	if _, hasRetry := event.Field("retry"); !hasID && !hasRetry {
		return event
	}
	return append(event, r.event(r.afterLoss)...)
}

// steer replaces a result of [eventRelay.next] for a Go client. continued says that the piece is not its event's first.
func (e *eventRelay) steer(piece []byte, continued bool, err error) ([]byte, error) {
	state := e.reconnection
	switch {
	case e.events.InOversized() && err != nil:
		return nil, io.ErrUnexpectedEOF // the client discards the event only if its connection breaks
	case e.events.InOversized():
		return piece, nil
	case continued:
		state.lastID = "" // an earlier ID would replay the oversized event
		return append(piece, state.event(state.afterLoss)...), nil
	case err == nil:
		return state.follow(piece), nil
	case route.Sleep(e.call.in.Context(), e.retry): // not in the client, because this node could stop meanwhile
		return state.event(time.Millisecond), io.EOF
	}
	return nil, err
}
