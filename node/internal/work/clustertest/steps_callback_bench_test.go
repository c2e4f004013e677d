//go:build integration

package clustertest_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// BenchmarkCallbackFlood measures submissions over HTTP while one client sends wrong tickets on several connections.
// The tickets are well-formed, so each needs a read on the shard's leader.
func BenchmarkCallbackFlood(b *testing.B) {
	base := "http://" + realtime.BenchNodes(b, 3)[0].APIAddr()
	cl, err := client.New(client.Config{URLs: []string{base}})
	if err != nil {
		b.Fatal(err)
	}
	defer cl.Close()
	id := ledger.NewTaskID(1, 1, 1)
	ticket := base64.RawURLEncoding.EncodeToString(slices.Concat(id[:], make([]byte, 32), []byte("encode")))
	url := api.Callback{Ticket: api.CallbackTicketPrefix + ticket}.Saved(base).URL
	for _, connections := range []int{0, 16, 256} {
		b.Run(fmt.Sprint("connections=", connections), func(b *testing.B) {
			refused, stop := sendWrongTickets(b, url, connections)
			defer stop()
			var latencies []time.Duration
			for b.Loop() {
				began := time.Now()
				if _, err := cl.Submit(b.Context(), job); err != nil {
					b.Fatal(err)
				}
				latencies = append(latencies, time.Since(began))
			}
			slices.Sort(latencies)
			b.ReportMetric(latencies[len(latencies)*99/100].Seconds()*1000, "p99-ms")
			b.ReportMetric(float64(refused.Load())/b.Elapsed().Seconds(), "refused/s")
		})
	}
}

// sendWrongTickets posts to a URL until stop is called, and counts the responses.
func sendWrongTickets(b *testing.B, url string, connections int) (refused *atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(b.Context())
	transport := &http.Transport{MaxIdleConnsPerHost: connections}
	refused = new(atomic.Int64)
	var senders sync.WaitGroup
	for range connections {
		senders.Go(func() {
			for {
				request, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
				response, err := transport.RoundTrip(request)
				if err != nil {
					if ctx.Err() == nil {
						b.Error(err)
					}
					return
				}
				_, _ = io.Copy(io.Discard, response.Body)
				response.Body.Close()
				refused.Add(1)
			}
		})
	}
	return refused, func() {
		cancel()
		senders.Wait()
		transport.CloseIdleConnections()
	}
}
