//go:build integration

package clustertest_test

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const confidential = "CONFIDENTIAL"

var progressRequest = api.TicketRequest{Scope: api.TicketScopeProgress, Origin: page}

// browser reads a stream with a ticket.
type browser struct {
	t      *testing.T
	lines  *bufio.Scanner
	lastID string
}

func (h *streamHolder) browse(n *nodetest.Node, ticket api.Ticket, lastID string) *browser {
	h.t.Helper()
	resp := h.open("GET", n.URL+"/v1/tasks/"+h.id+"/stream?ticket="+ticket.Ticket, "Origin", page, "Last-Event-ID", lastID)
	if resp.StatusCode != http.StatusOK {
		h.t.Fatalf("%s: the stream's status is %s", n.ID, resp.Status)
	}
	return &browser{t: h.t, lines: bufio.NewScanner(resp.Body)}
}

// next returns the next event as "TYPE DATA", or the comment that closes the stream.
func (b *browser) next() string {
	var event string
	for b.lines.Scan() {
		switch field, value, _ := strings.Cut(b.lines.Text(), ": "); {
		case field == "id":
			b.lastID = value
		case field == "event":
			event = value
		case field == "data":
			return event + " " + strings.ReplaceAll(value, `\u003c`, "<") // encoders may escape it
		case strings.HasPrefix(value, "closed"):
			return value
		}
	}
	return "EOF"
}

func (b *browser) expect(events ...string) {
	b.t.Helper()
	for _, want := range events {
		if got := b.next(); got != want {
			b.t.Fatalf("got %.200s, want %s", got, want)
		}
	}
}

func (h *streamHolder) publish(step, values string) {
	h.t.Helper()
	h.step(api.StepRequest{Name: step, Value: json.RawMessage(values), Publish: true})
}

// plantSecrets puts a marker into each place that a progress ticket must not read.
func (h *streamHolder) plantSecrets() {
	h.t.Helper()
	value := json.RawMessage(`"` + confidential + `"`)
	h.step(api.StepRequest{Name: confidential, Value: value})
	h.step(api.StepRequest{Name: "failed", Error: confidential})
	h.step(api.StepRequest{Name: "ask", Question: &api.Question{Text: confidential}})
	h.ExpectCode("", nodetest.Err(h.Admin.Signal(h.t.Context(), h.id, api.SignalRequest{Name: "ask", Value: value})))
	h.ExpectCode("", nodetest.Err(h.Admin.Signal(h.t.Context(), h.id, api.SignalRequest{Name: "paid", Value: value})))
	h.put("a.txt", value)
}

// Two of the five nodes have no replica, and a sixth is a gateway.
func TestProgressTicketReadsOnlyProgress(t *testing.T) {
	for state, end := range map[string]api.Settlement{
		"completed": {Verdict: api.VerdictComplete, Result: json.RawMessage(`"` + confidential + `"`)},
		"failed":    {Verdict: api.VerdictFail, Error: confidential, NoRetry: true},
	} {
		t.Run(state, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 5, Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
				awaitThreeReplicas(c)
				readOnlyProgress(hold(c), end, `end {"state":"`+state+`"}`)
			})
		})
	}
}

func readOnlyProgress(h *streamHolder, end api.Settlement, endEvent string) {
	t := h.t
	ticket := h.ticket(h.Admin, progressRequest)
	gateway := h.StartNode()
	h.Eventually("the gateway to be ready", func() error { return nodetest.Err(h.only(gateway).Task(t.Context(), h.id, 0)) })
	var browsers []*browser
	for _, n := range h.Nodes {
		browsers = append(browsers, h.browse(n, ticket, ""))
	}
	all := func(events ...string) {
		t.Helper()
		began := time.Now()
		for _, b := range browsers {
			b.expect(events...)
		}
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("%q took %v", events, took)
		}
	}
	all("values {}")
	h.plantSecrets()
	h.publish("p1", "{\"percent\": 10, \"stage\": [\n\"<a\"]}")
	all(`values {"percent":10,"stage":["<a"]}`)
	h.send("bad", "Hm")
	all(`text {"step":"bad","text":"Hm"}`)
	h.step(api.StepRequest{Name: "bad", Error: confidential})
	all(`reset {"step":"bad"}`)
	h.send("draft", "Hi")
	all(`text {"step":"draft","text":"Hi"}`)
	h.step(api.StepRequest{Name: "draft", Value: json.RawMessage(`"Hi ` + confidential + `"`)})
	h.Advance(time.Minute)
	h.publish("p2", `{"percent":100}`)
	h.settle(end)
	const values = `values {"percent":100,"stage":["<a"]}`
	all(values, endEvent, "EOF")

	path := "/v1/tasks/" + h.id
	for _, n := range h.Nodes {
		h.browse(n, ticket, "").expect(values, `text {"step":"draft","text":"Hi"}`, endEvent, "EOF")
		if resp := h.open("GET", n.URL+path+"/stream?ticket="+ticket.Ticket, "Last-Event-ID", browsers[0].lastID); resp.StatusCode != http.StatusNoContent {
			t.Errorf("%s: after the end: %s, want 204", n.ID, resp.Status)
		}
		for _, rest := range []string{"/files/a.txt", "/files/missing", "/steps", "/values", "/logs", ""} {
			for _, method := range []string{"GET", "HEAD"} {
				if resp := h.open(method, n.URL+path+rest+"?ticket="+ticket.Ticket); resp.StatusCode != http.StatusUnauthorized {
					t.Errorf("%s: %s %s: %s, want 401", n.ID, method, rest, resp.Status)
				}
			}
		}
	}
	wide, err := io.ReadAll(h.open("GET", h.ticket(h.Admin, api.TicketRequest{}).URL).Body)
	if err != nil || strings.Count(string(wide), confidential) < 8 || strings.Contains(string(wide), "event: values") {
		t.Errorf("a ticket without a scope reads %s, %v; want every marker and no values event", wide, err)
	}
}

func TestProgressSurvivesKillAndContinuation(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		ticket := h.ticket(c.Admin, progressRequest)
		h.publish("p", `{"percent":10,"stage":"one"}`)
		h.save("draft", "Hello")
		h.plantSecrets()
		const first, text = `values {"percent":10,"stage":"one"}`, `text {"step":"draft","text":"Hello"}`
		leader := c.Leader(c.ShardOf(h.id))
		before := h.browse(leader, ticket, "")
		before.expect(first, text)

		leader.Kill()
		survivor := c.Leader(c.ShardOf(h.id), leader)
		h.browse(survivor, ticket, "").expect(first, text)
		resumed := h.browse(survivor, ticket, before.lastID)
		resumed.expect(first)

		c.ExpectCode("", nodetest.Err(c.Admin.Continue(t.Context(), h.id, api.ContinueRequest{AgentID: "a", Epoch: h.lease.Epoch})))
		reloaded := h.browse(survivor, ticket, "")
		reloaded.expect(first)
		h.nextAttempt()
		h.publish("p", `{"percent":20}`)
		const second = `values {"percent":20,"stage":"one"}`
		resumed.expect(second)
		reloaded.expect(second)

		h.complete()
		c.ExpectCode("", nodetest.Err(c.Admin.Erase(t.Context(), h.id, "asked")))
		h.browse(survivor, ticket, "").expect("values {}", `end {"state":"completed"}`)
	})
}

func TestProgressTicketEnds(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		viewer, token := c.Nodes[0].ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleViewer}})
		ticket := h.ticket(viewer, progressRequest)
		if resp := h.open("GET", ticket.URL, "Origin", "https://other.example.com"); resp.StatusCode != http.StatusForbidden {
			t.Errorf("another origin: %s, want 403", resp.Status)
		}
		began := time.Now()
		h.browse(c.Nodes[0], ticket, "").expect("values {}", "closed: ticket_refused")
		if took := time.Since(began).Round(time.Minute); took != api.DefaultTicketTTL {
			t.Errorf("the ticket lasted %v, want %v", took, api.DefaultTicketTTL)
		}
		b := h.browse(c.Nodes[0], h.ticket(viewer, progressRequest), "")
		c.ExpectCode("", c.Admin.RevokeToken(t.Context(), token.ID))
		b.expect("values {}", "closed: token_refused")
	})
}

func TestTicketScopeIsChecked(t *testing.T) {
	var format atomic.Uint32
	format.Store(uint32(ledger.Format8))
	nodetest.Run(t, nodetest.Options{MaxFormat: func(string) uint8 { return uint8(format.Load()) }}, func(t *testing.T, c *nodetest.Cluster) {
		h := hold(c)
		c.ExpectCode("upgrade_not_finished", nodetest.Err(c.Admin.Ticket(t.Context(), h.id, progressRequest)))
		format.Store(uint32(ledger.Format9))
		c.Eventually("the upgrade", func() error { return nodetest.Err(c.Admin.Ticket(t.Context(), h.id, progressRequest)) })
		for _, scope := range []string{`""`, `null`, `"Progress"`, `"all"`, `["progress"]`, `0`} {
			status, body := c.Nodes[0].Fetch("POST", "/v1/tasks/"+h.id+"/tickets", "", `{"scope":`+scope+`}`)
			if status != http.StatusBadRequest || !strings.Contains(body, "bad_parameter") {
				t.Errorf("scope %s: %d %s, want bad_parameter", scope, status, body)
			}
		}
	})
}
