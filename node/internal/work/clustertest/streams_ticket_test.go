//go:build integration

package clustertest_test

import (
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const page = "https://app.example.com"

func (h *streamHolder) ticket(cl *client.Client, r api.TicketRequest) api.Ticket {
	h.t.Helper()
	ticket, err := cl.Ticket(h.t.Context(), h.id, r)
	if err != nil {
		h.t.Fatal(err)
	}
	return ticket
}

func TestTicketReadsOneTask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		h, other := hold(c), c.Submit(api.TaskSpec{Action: "other", Target: "it"})
		c.ExpectCode("", nodetest.Err(c.Admin.PutFile(t.Context(), h.id, "a.txt", api.FileUpload{AgentID: "a", Epoch: h.lease.Epoch}, strings.NewReader("content"))))
		ticket, plain := h.ticket(c.Admin, api.TicketRequest{Origin: "HTTPS://App.example.com:443/"}), h.ticket(c.Admin, api.TicketRequest{})
		task, query := "/v1/tasks/"+h.id, "?ticket="+ticket.Ticket
		gateway := c.StartNode()
		c.Eventually("the gateway to be ready", func() error { return nodetest.Err(h.only(gateway).Task(t.Context(), h.id, 0)) })
		for _, n := range c.Nodes {
			for _, x := range []struct {
				method, path, origin string
				status               int
				allowed              string
			}{
				{"GET", task + "/stream" + query, page, 200, page},
				{"GET", task + "/files/a.txt" + query, page, 200, page},
				{"GET", task + "/files/a.txt" + query, "", 200, page},
				{"OPTIONS", task + "/stream" + query, page, 204, page},
				{"GET", task + "/files/missing" + query, page, 404, page},
				{"GET", task + "/stream" + query, "https://evil.example.com", 403, page},
				{"GET", task + "/stream?ticket=" + plain.Ticket, "", 200, ""},
				{"GET", task + "/stream?ticket=" + plain.Ticket, page, 403, ""},
				{"OPTIONS", task + "/stream", page, 403, ""},
				{"GET", task + "/stream", "", 401, ""},
				{"GET", task + "/stream" + query[:len(query)-4] + "AAAA", "", 401, ""},
				{"GET", "/v1/tasks/" + other + "/stream" + query, "", 401, page},
				{"GET", task + query, "", 401, ""},
				{"GET", task + "/steps" + query, "", 401, ""},
				{"PUT", task + "/files/b.txt" + query, "", 401, ""},
				{"POST", task + "/tickets" + query, "", 401, ""},
			} {
				resp := h.open(x.method, n.URL+x.path, "Origin", x.origin)
				if got := resp.Header.Get("Access-Control-Allow-Origin"); resp.StatusCode != x.status || got != x.allowed {
					t.Errorf("%s: %+v: %s, allows %q", n.ID, x, resp.Status, got)
				}
				resp.Body.Close()
			}
		}
		if status, _ := c.Nodes[0].Fetch("GET", task, ticket.Ticket, ""); status != http.StatusUnauthorized {
			t.Errorf("a ticket as a token: %d", status)
		}
		if _, body := gateway.Fetch("POST", task+"/tickets", c.AdminToken, ""); !strings.Contains(body, `"url":"`+gateway.URL+task+"/stream?ticket=qtk_") {
			t.Errorf("the URL does not name the gateway: %s", body)
		}
		for _, r := range []api.TicketRequest{{TTLSeconds: -1}, {TTLSeconds: 86401}, {Origin: "*"}, {Origin: "null"}, {Origin: page + "/path"}, {Origin: "https://*.example.com"}} {
			c.ExpectCode("bad_parameter", nodetest.Err(c.Admin.Ticket(t.Context(), h.id, r)))
		}
	})
}

// Open streams end when their ticket expires or their token is revoked. Nothing logs a ticket.
func TestAccessEnds(t *testing.T) {
	var log syncBuffer
	nodetest.Run(t, nodetest.Options{Secure: true, Config: debugTo(&log)}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		viewer, token := c.Nodes[0].ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleViewer}})
		short, long := h.ticket(viewer, api.TicketRequest{TTLSeconds: 30}), h.ticket(viewer, api.TicketRequest{})
		r, first, second := h.follow(viewer, ""), h.open("GET", short.URL), h.open("GET", long.URL)
		ended := func(resp *http.Response, url, last string) {
			t.Helper()
			if body, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(body), last) || strings.Contains(string(body), "three") {
				t.Errorf("%s, %v", body, err)
			}
			if resp := h.open("GET", url); resp.StatusCode != http.StatusUnauthorized {
				t.Errorf("connecting again: %s", resp.Status)
			}
		}
		h.send("draft", "one")
		r.expect("text draft one")
		c.Advance(30 * time.Second)
		ended(first, short.URL, ": alive\n: closed: ticket_refused")
		h.send("draft", "two")
		r.expect("text draft two")
		c.Advance(time.Second)
		c.ExpectCode("", c.Admin.RevokeToken(t.Context(), token.ID))
		c.Advance(time.Second)
		h.send("draft", "three")
		ended(second, long.URL, "two")
		r.expect("closed token_refused")
		if text := log.String(); strings.Contains(text, "qtk_") || !strings.Contains(text, "/stream") {
			t.Errorf("the log has a ticket, or no request:\n%s", text)
		}
	})
}

func debugTo(w io.Writer) func(*node.Config) {
	return func(c *node.Config) {
		c.Logger = slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
}

type syncBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}
