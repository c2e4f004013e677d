package proxy

// A caller that loses its connection resumes a tool call's stream with GET, perhaps at another node, and names only the
// last event. The proxy therefore tags each event ID of a tool call: MAC~TASK~EPOCH~ID. That needs no write, and outlasts
// the first node.
//
// The server gets only its own ID. The MAC covers that ID, the session and the endpoint, so that the response in another
// stream cannot settle the action.

import (
	"context"
	"crypto/hmac"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/quorate/quorate/node/internal/problem"
)

// tagEventID returns the event ID for the caller. Without the key, the caller can still resume and get its result.
func (t *toolCall) tagEventID(id string) string {
	tagged := fmt.Sprintf("%s~%d~%s", t.task, t.lease.Epoch, id)
	mac, err := t.call.signEventID(tagged)
	if err != nil {
		return id
	}
	t.resumable = true
	return mac + "~" + tagged
}

func (c *call) signEventID(tagged string) (string, error) {
	return c.nameAtEndpoint(c.in.Context(), "event", c.in.Header.Get("Mcp-Session-Id"), tagged)
}

// nameAtEndpoint returns a MAC of parts and of the server's endpoint.
func (c *call) nameAtEndpoint(ctx context.Context, parts ...string) (string, error) {
	key, err := c.n.deriveKey(ctx, "tool call outcomes")
	if err != nil {
		return "", err
	}
	return seriesName(key, append(parts, c.name, c.of.Origin, c.place.escaped, withoutToken(c.in.URL.RawQuery, c.token))...), nil
}

// findResumed restores the server's event ID in a request. It sets c.resumed if the ID names an action that still lacks
// its outcome.
func (c *call) findResumed(r *http.Request) error {
	mac, tagged, _ := strings.Cut(r.Header.Get(lastEventIDHeader), "~")
	parts := strings.SplitN(tagged, "~", 3)
	if !strings.HasPrefix(mac, instancePrefix) || len(parts) < 3 {
		return nil
	}
	task, epoch, id := parts[0], parts[1], parts[2]
	r.Header.Set(lastEventIDHeader, id)
	want, err := c.signEventID(tagged)
	if err != nil || !hmac.Equal([]byte(mac), []byte(want)) {
		return err
	}
	action, err := c.n.tasks.Task(r.Context(), task, 0)
	if isGone(err) {
		return nil
	}
	if err == nil && lacksOutcome(&action) && strconv.FormatUint(action.Epoch, 10) == epoch {
		c.resumed = c.adopt(&action, resumeLease)
	}
	return err
}

// serveStream forwards GET, with which a client listens to the server or resumes a response.
func (n *Proxy) serveStream(c *call, w http.ResponseWriter, r *http.Request) error {
	state := findReconnection(r)
	if state != nil && state.reopened {
		return n.listen(c, w, r, state)
	}
	err := c.findResumed(r)
	if err == nil && c.resumed == nil && c.mayListen() {
		return n.listen(c, w, r, state)
	}
	if err == nil {
		err = n.begin(c, w, r)
	}
	switch {
	case err != nil && r.Header.Get(lastEventIDHeader) == "": // after another status, some clients end their session
		w.Header().Set("Allow", "POST, DELETE")
		refusal := problem.From(err)
		return c.errNoStream(refusal.Detail).WithHint("%s", refusal.Hint)
	case err != nil:
		return err
	case c.resumed != nil:
		_ = c.resumed.renew(r.Context()) // an expired exactly_once action still accepts its outcome
		return c.resumed.forward(w, r)
	}
	endOnDrain(r.Context())
	return n.forward(c, w, r)
}
