//go:build integration

package clustertest_test

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// limitBigModel rejects and counts calls for the model "big" while retryAfter is positive.
func limitBigModel(retryAfter, rejected *atomic.Int32) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Model string }
		if _ = json.NewDecoder(r.Body).Decode(&body); body.Model == "big" && retryAfter.Load() > 0 {
			rejected.Add(1)
			w.Header().Set("Retry-After", fmt.Sprint(retryAfter.Load()))
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}
}

func TestRateLimitHoldsBackOneModel(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		var retryAfter, rejected atomic.Int32
		token := storeOrigin(c, c.NewHost().Serve(limitBigModel(&retryAfter, &rejected)), "POST /**")
		call := func(node int, model string, want int, text string) {
			t.Helper()
			if status, got := c.Nodes[node].Fetch("POST", "/v1/proxy/api/v1/chat/completions", token, `{"model":"`+model+`"}`); status != want || !strings.Contains(got, text) {
				t.Errorf("%s at node %d: %d %s", model, node, status, got)
			}
			c.Advance(time.Millisecond) // notifications arrive
		}
		expect := func(holds int, rejections int32) {
			t.Helper()
			v, err := c.Nodes[2].Credential(t.Context(), "api")
			d, _ := c.Admin.Doctor(t.Context())
			warns := slices.ContainsFunc(d.Checks, func(x api.DoctorCheck) bool { return strings.Contains(x.Detail, "held back: big") })
			if err != nil || len(v.Holds) != holds || warns != (holds > 0) || rejected.Load() != rejections {
				t.Fatalf("%d rejections, doctor warns: %t, %+v, %v", rejected.Load(), warns, v.Holds, err)
			}
		}
		retryAfter.Store(7200)
		call(0, "big", 429, "")
		call(1, "big", 429, `model \"big\"`)
		call(1, "small", 200, "")
		expect(1, 1)
		c.Advance(31 * time.Second)
		call(1, "big", 429, "") // the probe
		call(2, "big", 429, `"error":{"code":"upstream_busy","message":"L`)
		expect(1, 2)
		retryAfter.Store(0)
		c.Advance(31 * time.Second)
		call(0, "big", 200, "")
		expect(0, 2)

		retryAfter.Store(7200)
		for i, secret := range []string{"", upstreamSecret + "2"} {
			call(0, "big", 429, "")
			if _, err := c.Admin.PutCredential(t.Context(), api.NewCredential{Name: "api", Secret: secret}); err != nil {
				t.Fatal(err)
			}
			c.Advance(time.Millisecond)
			expect(0, 3+int32(i))
		}

		// Calls wait for a short delay, and only one of them finds that it has not helped.
		retryAfter.Store(10)
		call(0, "big", 429, "")
		var calls sync.WaitGroup
		var passed atomic.Int32
		for range 10 {
			calls.Go(func() {
				if status, _ := c.Nodes[0].Fetch("POST", "/v1/proxy/api/v1/chat/completions", token, `{"model":"big"}`); status == http.StatusOK {
					passed.Add(1)
				}
			})
		}
		c.Advance(15 * time.Second)
		retryAfter.Store(0)
		if calls.Wait(); passed.Load() != 9 {
			t.Errorf("%d calls passed", passed.Load())
		}
		expect(0, 6)
	})
}

// A stopping node finishes the calls in progress, aborts those beyond the limit, and records them all.
func TestStopLetsCallsFinish(t *testing.T) {
	options := nodetest.Options{Secure: true, Config: func(c *node.Config) { c.CallDrain = 20 * time.Second }}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		started := make(chan struct{}, 2)
		token := storeOrigin(c, c.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/echo" {
				b, _ := io.ReadAll(r.Body)
				w.Write(b)
				return
			}
			w.Header().Set("Content-Type", "text/event-stream")
			started <- struct{}{}
			if r.URL.Path == "/endless" {
				<-r.Context().Done()
				return
			}
			io.WriteString(w, "data: first\n\n")
			http.NewResponseController(w).Flush()
			c.Advance(15 * time.Second)
			io.WriteString(w, "data: last\n\n")
		})), "* /**")
		n := c.Nodes[0]
		var calls sync.WaitGroup
		for path, want := range map[string]string{"/slow": "data: last", "/endless": "this node stopped"} {
			calls.Go(func() {
				if _, got := n.Fetch("GET", "/v1/proxy/api"+path, token, ""); !strings.Contains(got, want) {
					t.Errorf("%s: %s", path, got)
				}
			})
			<-started
		}
		relay := c.ClientOf(c.Nodes...).Relay()
		calls.Go(func() {
			c.Advance(time.Second)
			if status, got := n.Fetch("GET", "/v1/proxy/api/echo", token, ""); status != http.StatusServiceUnavailable || n.Ready() == nil {
				t.Errorf("a new call, or the node is ready: %d %s", status, got)
			}
			body := strings.Repeat("x", 1<<20)
			r, _ := http.NewRequestWithContext(context.Background(), "PUT", n.URL+"/v1/proxy/api/echo", strings.NewReader(body))
			r.Header.Set("Authorization", "Bearer "+token)
			resp, err := relay.RoundTrip(r)
			if err != nil {
				t.Error(err)
				return
			}
			defer resp.Body.Close()
			if got, err := io.ReadAll(resp.Body); string(got) != body {
				t.Errorf("through a relay: %d %.200s, %v", resp.StatusCode, got, err)
			}
		})
		n.Stop()
		calls.Wait()
		c.Eventually("the records of all calls", func() error {
			page, err := c.Admin.Audit(t.Context(), api.AuditFilter{Verb: "credential_use", Shard: -1})
			if err != nil || len(page.Records) != 3 {
				return fmt.Errorf("%+v, %w", page.Records, err)
			}
			return nil
		})
	})
}

func TestLastingErrorHoldsNothingBack(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		padding := strings.Repeat(".", 10_000)
		token := storeOrigin(c, c.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Retry-After", r.URL.Query().Get("after"))
			w.Header().Set("Content-Encoding", "gzip")
			w.WriteHeader(http.StatusTooManyRequests)
			z, _ := gzip.NewWriterLevel(w, gzip.NoCompression)
			defer z.Close()
			fmt.Fprint(z, r.URL.Query().Get("error"), padding)
		})), "POST /**")
		for reason, after := range map[string]string{"insufficient_quota": "20", "Request too large for big": "20", "unheard of": ""} {
			began := time.Now()
			for range 3 {
				status, got := c.Nodes[0].Fetch("POST", "/v1/proxy/api/v1/chat/completions?after="+after+"&error="+url.QueryEscape(reason), token, `{"model":"big"}`)
				if status != http.StatusTooManyRequests || got != reason+padding || time.Since(began) >= time.Second {
					t.Errorf("%s: %d %.80s after %v", reason, status, got, time.Since(began))
				}
			}
		}
	})
}
