//go:build e2e

package applications

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// A mock is a model and a bank that honours no idempotency key.
type mock struct {
	*httptest.Server
	mux *http.ServeMux

	mu       sync.Mutex
	prompts  map[string]int
	payments map[string]int // by order
	// paid is called after a payment and before its response.
	paid func(r *http.Request)

	endDraft chan struct{} // closing it lets each stream continue after its first line
}

const (
	draftStart = "Draft ✓\n"
	brokenURL  = "https://example.org/broken"
)

type job struct {
	Customer string `json:"customer"`
	Rows     int    `json:"rows"`
}

var jobs = []job{{"acme", 3}, {"acme", 0}, {"acme", 1}, {"globex", 40_000}}

func startMock(t *testing.T, paid func(*http.Request)) *mock {
	m := &mock{mux: http.NewServeMux(), prompts: map[string]int{}, payments: map[string]int{}, paid: paid, endDraft: make(chan struct{})}
	m.mux.HandleFunc("POST /complete", m.complete)
	m.mux.HandleFunc("POST /stream", m.stream)
	m.mux.HandleFunc("POST /refunds", m.refund)
	m.mux.HandleFunc("GET /refunds/{order}", func(w http.ResponseWriter, r *http.Request) {
		if m.paymentsOf(r.PathValue("order")) == 0 {
			http.NotFound(w, r)
			return
		}
		respond(w, map[string]string{"receipt": receipt(r.PathValue("order"))})
	})
	m.mux.HandleFunc("GET /jobs", func(w http.ResponseWriter, _ *http.Request) { respond(w, jobs) })
	m.Server = httptest.NewServer(m.mux)
	t.Cleanup(m.Close)
	return m
}

func respond(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(encode(v)) // the caller may have been killed
}

// read decodes a request's body, or aborts the request because its sender was killed.
func read[T any](r *http.Request) (v T) {
	body, err := io.ReadAll(r.Body)
	if err != nil || json.Unmarshal(body, &v) != nil {
		panic(http.ErrAbortHandler)
	}
	return v
}

func (m *mock) prompt(r *http.Request) (verb, rest string) {
	prompt := read[struct{ Prompt string }](r).Prompt
	m.mu.Lock()
	defer m.mu.Unlock()
	m.prompts[prompt]++
	verb, rest, _ = strings.Cut(prompt, ": ")
	return verb, rest
}

func (m *mock) complete(w http.ResponseWriter, r *http.Request) {
	verb, rest := m.prompt(r)
	text := map[string]string{
		"plan":   "https://example.org/a\n" + brokenURL + "\nhttps://example.org/b",
		"read":   "notes on " + rest,
		"revise": "revised for " + rest,
		"judge":  "approve",
	}[verb]
	if verb == "judge" && strings.HasPrefix(rest, "fraud") {
		text = "deny"
	}
	if text == "" || rest == brokenURL {
		http.Error(w, "the model is unavailable", http.StatusInternalServerError)
		return
	}
	respond(w, map[string]string{"text": text})
}

func (m *mock) stream(w http.ResponseWriter, r *http.Request) {
	_, notes := m.prompt(r)
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	for i := range len(draftStart) { // splits a character between chunks
		fmt.Fprint(w, draftStart[i:i+1])
		w.(http.Flusher).Flush()
	}
	select {
	case <-m.endDraft:
		fmt.Fprint(w, notes)
	case <-r.Context().Done():
	}
}

func (m *mock) refund(w http.ResponseWriter, r *http.Request) {
	order := read[struct{ Order string }](r).Order
	m.mu.Lock()
	m.payments[order]++
	m.mu.Unlock()
	m.paid(r)
	respond(w, map[string]string{"receipt": receipt(order)})
}

func receipt(order string) string { return "receipt for " + order }

func (m *mock) paymentsOf(order string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.payments[order]
}

func (m *mock) callsOf(prompt string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.prompts[prompt]
}
