package proxy

// A client reopens its listening stream whenever that ends, and some clients end their session if they get an error. The
// agent may then be between two tasks, or the server may be restarting. The proxy therefore opens an idle stream, and
// connects it to the server later. Each try passes all checks of a call.

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/mcpwire"
	"github.com/quorate/quorate/node/internal/problem"
)

const (
	listenPause       = time.Second     // after a refusal
	listenOutagePause = 5 * time.Second // after a request to the server, which leaves an audit record
)

// listener is the response to a listening client.
type listener struct {
	http.ResponseWriter
	opened   bool // the client has an idle stream
	declined bool // the server has then refused a stream

	reconnection *reconnection // nil unless the client is written in Go
}

func (l *listener) Unwrap() http.ResponseWriter { return l.ResponseWriter }

func (l *listener) WriteHeader(status int) {
	if !l.opened {
		l.ResponseWriter.WriteHeader(status)
	}
}

// keepAlive sends a comment. A failed write cancels the request's context.
func (l *listener) keepAlive() {
	l.Header().Set("Content-Type", eventStreamType)
	if !l.opened && l.reconnection != nil {
		_, _ = l.Write(l.reconnection.event(l.reconnection.afterLoss))
	}
	l.opened = true
	_, _ = io.WriteString(l, ":\n")
	_ = http.NewResponseController(l).Flush()
}

// isMCPStream reports whether a request is the GET of an MCP client that has connected.
func isMCPStream(r *http.Request) bool {
	return r.Method == http.MethodGet && (r.Header.Get("Mcp-Session-Id") != "" || r.Header.Get("Mcp-Protocol-Version") != "")
}

// mayListen reports whether the credential can allow the call's stream, now or during another task.
func (c *call) mayListen() bool {
	return isMCPStream(c.in) && c.of.Allows(http.MethodGet, c.place.parts) && c.listsAgentOf(new(api.CallerOf(c.in.Context())))
}

// listen relays the server's stream as soon as it can. state may be nil.
func (n *Proxy) listen(c *call, w http.ResponseWriter, r *http.Request, state *reconnection) error {
	endOnDrain(r.Context())
	l := &listener{ResponseWriter: w, reconnection: state}
	defer n.listeners.Delete(l)
	if state != nil && state.reopened {
		l.keepAlive()
	}
	for {
		pause := listenPause
		if c != nil && !l.declined {
			c.message = new(mcpwire.Message)
			c.listener = l
			if n.begin(c, l, r) == nil {
				n.listeners.Store(l, c.streamOwner())
				err := n.forward(c, l, r)
				if err == nil || !l.opened && c.status < http.StatusInternalServerError {
					return err
				}
				pause = listenOutagePause
			}
		}
		l.keepAlive()
		if !route.Sleep(r.Context(), pause) {
			return nil
		}
		c, _ = n.newCall(r) // nil while the credential cannot be found
	}
}

// checkListening returns an error for a response that a listening client must not get.
func (c *call) checkListening(r *http.Response) error {
	switch l := c.listener; {
	case l == nil:
	case slices.Contains(serverDown, r.StatusCode), l.opened && r.StatusCode == http.StatusConflict:
		return problem.UpstreamFailed(c.origin.Host, errors.New(http.StatusText(r.StatusCode)))
	case l.opened && (r.StatusCode != http.StatusOK || !isEventStream(r)):
		l.declined = true
		return c.errNoStream("the server offers no stream")
	}
	return nil
}
