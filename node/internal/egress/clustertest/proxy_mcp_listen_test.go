//go:build integration

package clustertest_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
)

// reconnecting asks for a stream that the client reopens after the loss of its node.
type reconnecting struct{ next http.RoundTripper }

func (r reconnecting) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Set("X-Quorate-Reconnect", "true")
	return r.next.RoundTrip(req)
}

func TestMCPSessionOutlastsItsListeningStream(t *testing.T) {
	for name, interrupt := range map[string]func(m *crm, down *atomic.Bool){
		"a restart between tasks": func(m *crm, _ *atomic.Bool) { m.Nodes[1].Kill() },
		"a restart during the server's outage": func(m *crm, down *atomic.Bool) {
			m.hold(0, "")
			down.Store(true)
			m.Nodes[1].Kill()
		},
		"a long drain": func(m *crm, _ *atomic.Bool) {
			m.hold(0, "")
			m.Go(func(context.Context) { m.post(1, rawCall("search"), "X-Slow", "true") })
			m.Advance(time.Second)
			m.Nodes[1].Stop()
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCRM(t, oldEra, func(t *testing.T, m *crm) {
				var down atomic.Bool
				server := m.serveBehindGateway(&down)
				held := m.hold(0, "")
				session := m.connectWith(m.Nodes[1].URL+"/v1/proxy/crm", &http.Client{Transport: reconnecting{m.HTTP(m.token).Transport}})
				defer session.Close()
				m.Nodes[0].MustSettle("b1", held, api.VerdictComplete)

				interrupt(m, &down)
				m.Nodes[1].Restart()
				m.Advance(20 * time.Second)
				down.Store(false)
				m.Nodes[0].MustRegister("b1", "do:it")
				m.hold(0, "")
				m.Advance(10 * time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				for peer := range server.Sessions() {
					defer peer.Close()
					//lint:ignore SA1019 servers of earlier revisions still request roots
					m.ok(peer.ListRoots(ctx, nil))
				}
				m.ok(nil, session.Ping(ctx, nil))
			})
		})
	}
}

// serveBehindGateway moves the credential to a server with sessions, and lets only the holder of a task use it.
func (m *crm) serveBehindGateway(down *atomic.Bool) *mcp.Server {
	server := mcp.NewServer(&mcp.Implementation{Name: "crm", Version: "1"}, nil)
	handler := mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, nil)
	origin := m.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case down.Load():
			w.WriteHeader(http.StatusBadGateway)
		case r.Header.Get("X-Slow") != "":
			m.Advance(40 * time.Second)
		default:
			handler.ServeHTTP(w, r)
		}
	}))
	m.ok(m.Admin.PutCredential(m.t.Context(), api.NewCredential{Name: "crm", Origin: origin, Secret: upstreamSecret, While: api.WhileTask}))
	return server
}
