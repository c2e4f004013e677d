package client

import (
	"context"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/internal/stopping"
)

// sendKeepalives shows the cluster that this process runs, until ctx is done. It reports the start of a drain at once.
func (c *Client) sendKeepalives(ctx context.Context, agent string) {
	ticker := time.NewTicker(api.KeepaliveInterval)
	defer ticker.Stop()
	keepalive := &api.Keepalive{AgentID: agent}
	drain := stopping.From(ctx)
	for {
		select {
		case <-ctx.Done():
			return
		case <-drain:
			keepalive.Draining = true
			drain = nil
		case <-ticker.C:
		}
		// An older node rejects it, and the next one replaces a lost one.
		_, _ = post[api.HeartbeatsAck](ctx, c, requestTimeout, "/v1/agents/heartbeats", api.Heartbeats{Heartbeats: []api.AgentHeartbeat{}, Keepalive: keepalive})
	}
}

// silenceGrace is the end of sessionSilence. It has its own timer, so that a resumed process reads its pending pings
// before it closes the session, which the node would take for its exit.
const silenceGrace = time.Second

// silenceTimer calls a function sessionSilence after its last restart.
type silenceTimer struct {
	expire func()

	mu    sync.Mutex
	timer *time.Timer // nil while stopped
}

func (t *silenceTimer) restart() {
	t.stop()
	t.mu.Lock()
	defer t.mu.Unlock()
	var timer *time.Timer
	timer = time.AfterFunc(sessionSilence-silenceGrace, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.timer == timer { // otherwise a ping has just arrived
			t.timer = time.AfterFunc(silenceGrace, t.expire)
		}
	})
	t.timer = timer
}

func (t *silenceTimer) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
}

// setSourcePort names the local port of conn in a request's header, so that the node can detect a proxy.
func setSourcePort(h http.Header, conn net.Conn) {
	if local, ok := conn.LocalAddr().(*net.TCPAddr); ok {
		h.Set(api.SourcePortHeader, strconv.Itoa(local.Port))
	}
}

// withSourcePort returns a copy of req that names its source port. The transport picks the connection before it writes the header.
func withSourcePort(req *http.Request) *http.Request {
	header := req.Header.Clone()
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { setSourcePort(header, got.Conn) }}
	req = req.WithContext(httptrace.WithClientTrace(req.Context(), trace))
	req.Header = header
	return req
}

// sourcePortClient opens streams that name their source port.
type sourcePortClient struct{ next *http.Client }

// Do implements connect.HTTPClient.
func (c sourcePortClient) Do(req *http.Request) (*http.Response, error) {
	return c.next.Do(withSourcePort(req))
}
