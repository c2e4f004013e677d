//go:build integration

package clustertest_test

import (
	"context"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
)

// connectWith returns a client with the official SDK's default retries.
func (m *crm) connectWith(base string, via *http.Client) *mcp.ClientSession {
	transport := &mcp.StreamableClientTransport{Endpoint: base + "/mcp", HTTPClient: via}
	session, err := mcp.NewClient(&mcp.Implementation{Name: "agent", Version: "1"}, nil).Connect(m.t.Context(), transport, &mcp.ClientSessionOptions{ProtocolVersion: m.era})
	m.ok(nil, err)
	return session
}

func TestMCPSessionOutlastsALongLossOfItsNode(t *testing.T) {
	runCRM(t, oldEra, func(t *testing.T, m *crm) {
		for node, stop := range []func(){m.Nodes[0].Kill, m.Nodes[1].Stop} {
			session := m.connectWith(m.Nodes[node].URL+"/v1/proxy/crm", m.HTTP(m.token))
			defer session.Close()
			stop()
			m.Advance(time.Minute)
			m.Nodes[node].Restart()
			m.Advance(5 * time.Second)
			m.ok(nil, session.Ping(t.Context(), nil))
		}
	})
}

func TestMCPStreamOfTheSDKReturnsAfterALongOutage(t *testing.T) {
	runCRM(t, oldEra, func(t *testing.T, m *crm) {
		server := m.serveBehindGateway(new(atomic.Bool))
		m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", While: api.WhileLease}))
		p := durable.SharedProxy(m.Nodes[1].ClientWith(m.token), "crm")
		defer p.HTTPClient.CloseIdleConnections()
		defer m.connectWith(p.BaseURL, p.HTTPClient).Close()
		peer := slices.Collect(server.Sessions())[0]
		defer peer.Close()
		for _, node := range m.Nodes {
			node.Kill()
		}
		m.Advance(10 * time.Minute)
		for _, node := range m.Nodes {
			node.Restart()
		}
		m.Advance(20 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		m.ok(nil, peer.Ping(ctx, nil))
	})
}

func TestMCPSessionOutlastsBreaksOfTheServersStream(t *testing.T) {
	for name, c := range map[string]struct{ first, resumesAt string }{
		"no IDs":          {":\n\n", ""},
		"an ID":           {"id: a~1\r\nretry: 500\r\n\r\n", "a~1"},
		"a partial event": {"id: 1\n\nid: 2\ndata: {", "1"},
	} {
		t.Run(name, func(t *testing.T) {
			runCRM(t, oldEra, func(t *testing.T, m *crm) {
				var streams atomic.Int32
				server := m.handler()
				origin := m.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.Method != http.MethodGet {
						server.ServeHTTP(w, r)
						return
					}
					w.Header().Set("Content-Type", eventStream)
					switch count, id := streams.Add(1), r.Header.Get("Last-Event-ID"); {
					case count == 1:
						_, _ = io.WriteString(w, c.first)
					case id != c.resumesAt:
						t.Errorf("stream %d resumes at %q, want %q", count, id, c.resumesAt)
					case count == 9:
						w.WriteHeader(http.StatusConflict)
					case count%2 == 0:
						_ = http.NewResponseController(w).Flush()
						panic(http.ErrAbortHandler)
					}
				}))
				m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", Origin: origin, Secret: upstreamSecret}))
				session := m.connectWith(m.Nodes[1].URL+"/v1/proxy/crm", m.HTTP(m.token))
				defer session.Close()
				m.Advance(20 * time.Second)
				m.ok(nil, session.Ping(t.Context(), nil))
				if got := streams.Load(); got < 10 || got > 40 {
					t.Errorf("the server has had %d streams, want 10 to 40", got)
				}
			})
		})
	}
}

func TestMCPStreamOfOtherClientsIsUnchanged(t *testing.T) {
	runScriptedCRM(t, func(t *testing.T, s *scriptedCRM) {
		const events = "id: 1\nretry: 500\n\n"
		s.answer(200, eventStream, events)
		if _, got := s.listen(0, "Mcp-Protocol-Version", oldEra, "User-Agent", "node"); got != events {
			t.Errorf("got %q, want %q", got, events)
		}
	})
}
