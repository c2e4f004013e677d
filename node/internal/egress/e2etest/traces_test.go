//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

type span struct {
	TraceID, SpanID, ParentSpanID, Name string
	Status                              struct{ Code int }
}

// collector starts a mock OTLP collector and returns its URL and a function that lists its spans.
func collector(t *testing.T) (at string, taken func() []span) {
	var mu sync.Mutex
	var spans []span
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct {
			ResourceSpans []struct{ ScopeSpans []struct{ Spans []span } }
		}
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil || r.URL.Path != "/v1/traces" || r.Header.Get("X-Key") != "a b" {
			t.Errorf("%s, %q: %v", r.URL, r.Header, err)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		spans = append(spans, in.ResourceSpans[0].ScopeSpans[0].Spans...)
	}))
	t.Cleanup(s.Close)
	return s.URL, func() []span { mu.Lock(); defer mu.Unlock(); return slices.Clone(spans) }
}

// A task joins the trace of the request that submitted it. Its agent gets the trace context and a
// collector gets its spans. The trace does not affect idempotency.
func TestTracesOfTasks(t *testing.T) {
	t.Parallel()
	const trace, other = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "00-1af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	at, taken := collector(t)
	c := realtime.Start(t, 1, func(cfg *node.Config) {
		realtime.Single(cfg)
		cfg.OTLPEndpoint, cfg.OTLPHeaders = at, []string{"X-Key=a%20b"}
	})
	n := c.Nodes[0]
	submit := func(trace string) (v api.SubmitVerdict) {
		t.Helper()
		r, _ := http.NewRequestWithContext(t.Context(), "POST", "http://"+n.APIAddr()+"/v1/tasks", strings.NewReader(`{"action":"vet","target":"go","context":{ "a": 1},"idempotency_key":"k"}`))
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("traceparent", trace)
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		if err := json.NewDecoder(answer.Body).Decode(&v); err != nil || v.TaskID == "" {
			t.Fatal(answer.Status, v, err)
		}
		return v
	}
	id := submit(trace).TaskID
	if v := submit(other); v.TaskID != id || !v.Replayed {
		t.Errorf("another trace makes another task: %+v", v)
	}
	c.Register(n, "a", "vet:*")
	l := c.Lease(n, "a", 0)
	if !strings.HasPrefix(l.Traceparent, trace[:36]) || string(l.Context) != `{ "a": 1}` {
		t.Errorf("the agent gets %q and %s", l.Traceparent, l.Context)
	}
	if v, err := n.Settle(t.Context(), "a", []api.Settlement{{TaskID: id, Epoch: l.Epoch, Verdict: "complete"}}); err != nil || v[0].Error != nil {
		t.Fatal(v, err)
	}
	if task, err := n.Task(t.Context(), id, 0); err != nil || task.Traceparent != trace || string(task.Context) != `{ "a": 1}` {
		t.Errorf("%q, %s, %v", task.Traceparent, task.Context, err)
	}
	c.Eventually("its spans are there", func() error {
		if len(taken()) < 2 {
			return errors.New("not yet")
		}
		return nil
	})
	spans := taken()
	attempt, whole := spans[0], spans[1]
	if len(spans) != 2 || attempt.TraceID != trace[3:35] || whole.TraceID != trace[3:35] || whole.ParentSpanID != trace[36:52] || attempt.ParentSpanID != whole.SpanID ||
		attempt.SpanID != l.Traceparent[36:52] ||
		attempt.Name != "attempt vet" || whole.Name != "task vet" || attempt.Status.Code != 1 {
		t.Errorf("%+v", spans)
	}
	c.Eventually("they are counted", func() error {
		if got := realtime.Scrape(t, n); !strings.Contains(got, fmt.Sprintf("quorate_l2_spans_total{outcome=%q} 2\n", "sent")) {
			return errors.New("not yet")
		}
		return nil
	})
	if v, _ := n.Submit(t.Context(), []api.TaskSpec{{Action: "vet", Target: "go", Traceparent: "mine"}}, "test"); len(v) != 1 || v[0].Error == nil {
		t.Errorf("invalid traceparent: %+v", v)
	}
}
