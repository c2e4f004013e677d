//go:build integration

package clustertest_test

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestSlowFreeModelWithoutUsageIsRecorded(t *testing.T) {
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/messages" {
			io.WriteString(w, `{`+meteredUsage+`}`)
			return
		}
		<-time.After(35 * time.Second)
		io.WriteString(w, `{}`)
	}, func(t *testing.T, m metered) {
		m.limit(5, "m=3/15")
		m.ExpectCode("", nodetest.Err(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "local", Origin: m.put(api.NewCredential{}).Origin,
			Header: "x-api-key: @-", Secret: upstreamSecret, Allow: []string{"* /**"}, While: api.WhileRegistered, Prices: []string{"*=0/0"}})))
		m.ExpectCode("", nodetest.Err(m.Admin.PutBudget(t.Context(), api.Budget{Name: "local", Credential: "local", Money: 1})))
		m.put(api.NewCredential{Secret: upstreamSecret, Prices: []string{"m=3/15"}})
		m.Advance(100 * time.Millisecond)
		m.parallel(10, "/v1/messages", `{"model":"m"}`)                                            // obtains a share
		time.AfterFunc(20*time.Second, func() { m.parallel(10, "/v1/messages", `{"model":"m"}`) }) // keeps it
		m.Nodes[0].Fetch("POST", "/v1/proxy/local/v1/responses", m.token, `{"model":"m"}`)
		m.parallel(1, "/v1/messages", `{"model":"m"}`) // recorded in the same batch
		m.awaitCosts(22, 0.0945)
	})
}

const largeBatch = `{"requests":[{"params":{"model":"m","max_tokens":100000}}]}`

func TestBatchWhoseRequestsAllFailedIsFree(t *testing.T) {
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			io.WriteString(w, `{"id":"b","status":"validating"}`)
			return
		}
		io.WriteString(w, `{"id":"b","status":"completed","output_file_id":null,"error_file_id":"e",
			"request_counts":{"total":1,"completed":0,"failed":1},"usage":{"input_tokens":0,"output_tokens":0}}`)
	}, func(t *testing.T, m metered) {
		m.limit(5, "m=3/15")
		m.post("/v1/batches", largeBatch)
		m.Advance(2 * time.Minute)
		m.expectSpent(0)
	})
}

func TestOversizedResultFallsBackToTheBatchTotals(t *testing.T) {
	var downloads atomic.Int64
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/batches":
			io.WriteString(w, `{"id":"b","status":"validating"}`)
		case "/v1/batches/b":
			io.WriteString(w, `{"id":"b","status":"completed","output_file_id":"f",`+meteredUsage+`}`)
		default:
			downloads.Add(1)
			io.WriteString(w, `{"response":{"body":{`+meteredUsage+`}}}`) // part of the totals
			io.WriteString(w, `{"response":{"body":{"data":"`+strings.Repeat("x", 33<<20)+`"}}}`)
		}
	}, func(t *testing.T, m metered) {
		m.limit(5, "m=3/15")
		m.post("/v1/batches", largeBatch)
		m.Advance(2 * time.Minute)
		m.expectSpent(0.00225)
		if n := downloads.Load(); n != 1 {
			t.Errorf("%d downloads; want 1", n)
		}
	})
}

func TestPollsHonorRetryAfter(t *testing.T) {
	var polls atomic.Int64
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			io.WriteString(w, `{"id":"r","status":"queued"}`)
			return
		}
		polls.Add(1)
		w.Header().Set("Retry-After", "120")
		w.WriteHeader(http.StatusTooManyRequests)
	}, func(t *testing.T, m metered) {
		m.limit(5, "m=3/15")
		m.parallel(20, "/v1/responses", `{"model":"m","background":true}`)
		m.Advance(time.Minute)
		if n := polls.Load(); n != 1 {
			t.Errorf("%d polls for 20 charges within the delay", n)
		}
	})
}

func TestDelayOfOneResultHoldsNoOther(t *testing.T) {
	var polls atomic.Int64
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/responses", "/v1/batches":
			io.WriteString(w, `{"id":"x","status":"queued"}`)
		case "/v1/responses/x":
			polls.Add(1)
			w.Header().Set("Retry-After", "3600")
			w.WriteHeader(http.StatusConflict)
		case "/v1/batches/x":
			io.WriteString(w, `{"status":"completed","output_file_id":"f"}`)
		default:
			io.WriteString(w, `{"response":{"status_code":400,"body":{"error":{}}}} {"response":{"body":{`+meteredUsage+`}}}`)
		}
	}, func(t *testing.T, m metered) {
		m.limit(5, "m=3/15")
		m.post("/v1/responses", `{"model":"m","background":true}`)
		estimate := m.spent()
		m.post("/v1/batches", largeBatch)
		m.Advance(time.Minute)
		m.expectSpent(estimate + 0.00225)
		if n := polls.Load(); n != 1 {
			t.Errorf("%d polls within the delay", n)
		}
	})
}

func TestBatchWithoutATotalIsNotFree(t *testing.T) {
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, `{"id":"b","status":"completed","request_counts":{"failed":1}}`)
	}, func(t *testing.T, m metered) {
		m.limit(5, "m=3/15")
		m.post("/v1/batches", largeBatch)
		m.Advance(2 * time.Minute)
		if got := m.spent(); got < 0.75 {
			t.Errorf("spent %g; want the estimate", got)
		}
	})
}
