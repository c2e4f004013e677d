//go:build e2e

package backlog

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/chaos/internal/scriptmodel"
)

// price returns the list price of tokens in US dollars, for the model that the agent is configured with.
func price(agent string, input, output int) float64 {
	perMillion := map[string][2]float64{"claude": {3, 15}, "opencode": {3, 15}, "codex": {5, 30}, "gemini": {1.25, 10}}[agent]
	return (float64(input)*perMillion[0] + float64(output)*perMillion[1]) / 1e6
}

// A call is one request to the model about a ticket.
type call struct {
	ctx    context.Context
	ticket *ticket
	agent  string
	review bool

	prompts []string // of all turns of the conversation
	results []string // of the tool calls in this turn
	history bool     // the conversation has a reply from an earlier turn

	usd float64 // the bill; guarded by model.mu
}

// prompt returns the prompt of the current turn.
func (c *call) prompt() string { return c.prompts[len(c.prompts)-1] }

// told reports whether any prompt of the conversation contains text.
func (c *call) told(text string) bool { return strings.Contains(strings.Join(c.prompts, "\n"), text) }

// ticketLine is in the body of each task. A title would not do, because agents see titles in git's log.
var ticketLine = regexp.MustCompile(`Ticket: ([a-z0-9-]+)`)

// model is the scripted model. It finds each request's ticket, and records what it was told and billed.
type model struct {
	t        *testing.T
	url      string
	requests atomic.Int64 // including auxiliary ones

	mu      sync.Mutex
	tickets map[string]*ticket
	calls   []*call
}

func startModel(t *testing.T) *model {
	m := &model{t: t, tickets: map[string]*ticket{}}
	vendors := &scriptmodel.Server{Script: m.reply}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, h *http.Request) {
		if h.Method == http.MethodPost {
			m.requests.Add(1)
		}
		var r scriptmodel.Request
		if h.URL.Path != "/stand-in" {
			vendors.ServeHTTP(w, h)
		} else if json.NewDecoder(h.Body).Decode(&r) == nil {
			json.NewEncoder(w).Encode(m.reply(h.Context(), r))
		}
	}))
	t.Cleanup(server.Close)
	m.url = server.URL
	return m
}

func (m *model) reply(ctx context.Context, r scriptmodel.Request) (reply scriptmodel.Reply) {
	c := &call{ctx: ctx, agent: r.Account}
	replied := false
	for _, message := range r.Messages {
		switch message.Role {
		case scriptmodel.User:
			if !strings.HasPrefix(message.Text, "<") { // agents wrap their own context in tags
				c.prompts, c.results, c.history = append(c.prompts, message.Text), nil, replied
			}
		case scriptmodel.Result:
			c.results = append(c.results, message.Text)
		case scriptmodel.Assistant, scriptmodel.Call:
			replied = true
		}
	}
	c.review = c.told("VERDICT: approve")
	m.mu.Lock()
	if found := ticketLine.FindStringSubmatch(strings.Join(c.prompts, "\n")); found != nil {
		c.ticket = m.tickets[found[1]]
	}
	m.calls = append(m.calls, c)
	m.mu.Unlock()
	switch {
	case c.ticket == nil:
		m.t.Errorf("%s called the model without a task: %q", c.agent, c.prompts)
		return scriptmodel.Reply{Status: http.StatusBadRequest, Text: "No task."}
	case !c.review:
		reply = c.ticket.work(c)
	case c.ticket.review != nil:
		reply = c.ticket.review()
	default:
		reply.Text = "No findings.\nVERDICT: approve"
	}
	if reply.LimitSeconds == 0 {
		reply.InputTokens, reply.OutputTokens = 1000, cmp.Or(reply.OutputTokens, 100)
		m.mu.Lock()
		defer m.mu.Unlock()
		c.usd = price(c.agent, reply.InputTokens, reply.OutputTokens)
	}
	return reply
}

// callsOf returns a copy of the calls for a ticket so far, in order.
func (m *model) callsOf(k *ticket) (calls []call) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.calls {
		if c.ticket == k {
			calls = append(calls, *c)
		}
	}
	return calls
}

// turnsOf returns the first call of each turn in which an agent worked on a ticket.
func (m *model) turnsOf(k *ticket) []call {
	return slices.DeleteFunc(m.callsOf(k), func(c call) bool { return c.review || len(c.results) > 0 })
}

func (m *model) billOf(k *ticket) (usd float64) {
	for _, c := range m.callsOf(k) {
		usd += c.usd
	}
	return usd
}

// A barrier delays the model's replies until a number of different parties have arrived.
type barrier struct {
	parties int
	open    chan struct{}

	mu      sync.Mutex
	arrived map[string]bool
}

func newBarrier(parties int) *barrier {
	return &barrier{parties: parties, open: make(chan struct{}), arrived: map[string]bool{}}
}

func (b *barrier) wait(ctx context.Context, party string) {
	b.mu.Lock()
	if !b.arrived[party] {
		if b.arrived[party] = true; len(b.arrived) == b.parties {
			close(b.open)
		}
	}
	b.mu.Unlock()
	select {
	case <-b.open:
	case <-ctx.Done():
	}
}
