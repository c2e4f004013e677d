//go:build e2e

package e2etest_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// BenchmarkWebhook measures delivery from one node to a local receiver, with 500 tasks finishing at
// once.
func BenchmarkWebhook(b *testing.B) {
	n, ctx := realtime.BenchNodes(b, 1)[0], b.Context()

	var received atomic.Int64
	more := make(chan struct{}, 1)
	e := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event object
		if json.NewDecoder(r.Body).Decode(&event) == nil {
			received.Add(1)
		}
		select {
		case more <- struct{}{}:
		default:
		}
	}))
	b.Cleanup(e.Close)
	if _, err := n.AllowHost(ctx, "127.0.0.1", "ann"); err != nil {
		b.Fatal(err)
	}
	if _, err := n.PutWebhook(ctx, api.NewWebhook{Name: "x", URL: e.URL, Events: []string{"cancel"}}); err != nil {
		b.Fatal(err)
	}
	specs := make([]api.TaskSpec, 500)
	for i := range specs {
		specs[i] = api.TaskSpec{Action: "do", Target: "it", SessionID: "s"}
	}
	want := 0
	for b.Loop() {
		b.StopTimer()
		if _, err := n.Submit(ctx, specs, "ann"); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		if _, err := n.CancelSession(ctx, "s", api.SessionCancel{By: "ann"}); err != nil {
			b.Fatal(err)
		}
		for want += len(specs); received.Load() < int64(want); {
			<-more
		}
	}
	b.ReportMetric(float64(want)/b.Elapsed().Seconds(), "events/s")
}
