//go:build integration

package clustertest_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func (m metered) wantStatus(want int, path string) {
	m.T().Helper()
	if got, body := m.post(path, `{"q":"a"}`, "Content-Type", "application/json"); got != want {
		m.T().Fatalf("%s: %d %s, want %d", path, got, body, want)
	}
}

func (m metered) awaitMeteringWarning(text string) {
	m.T().Helper()
	m.Eventually("the doctor's warning", func() error {
		v, err := m.Admin.Doctor(m.T().Context())
		if !slices.ContainsFunc(v.Checks, func(c api.DoctorCheck) bool { return strings.Contains(c.Detail, text) }) {
			return fmt.Errorf("%+v: %w", v.Checks, err)
		}
		return nil
	})
}

func TestSpentBudgetBlocksOnlyModelAPIs(t *testing.T) {
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path == "/ask" {
			io.WriteString(w, `{`+meteredUsage+`}`)
		}
	}, func(t *testing.T, m metered) {
		m.ExpectCode("", nodetest.Err(m.Admin.PutBudget(t.Context(), api.Budget{Name: "all", Money: 0.001})))
		old := m.put(api.NewCredential{})
		paid := api.NewCredential{Name: "paid", Origin: old.Origin, Header: old.Header, Allow: old.Allow, While: old.While, Prices: old.Prices, Secret: upstreamSecret}
		m.ExpectCode("", nodetest.Err(m.Admin.PutCredential(t.Context(), paid)))
		m.Nodes[0].Fetch("POST", "/v1/proxy/paid/ask", m.token, "{}")
		m.awaitCosts(1, 0.0045)
		m.wantStatus(429, "/ask")

		m.put(api.NewCredential{Origin: old.Origin, Header: old.Header, Allow: old.Allow, While: old.While, Replace: true})
		m.wantStatus(200, "/repos/a/b/pulls")
		m.wantStatus(200, "/channels/1/messages")
		m.wantStatus(429, "/model/m/converse")
		m.wantStatus(200, "/ask") // reveals a model API
		m.awaitCosts(2, 0.0045+0.015)
		m.wantStatus(429, "/ask")
		m.awaitMeteringWarning("declares no API")

		m.put(api.NewCredential{ModelAPI: "none"})
		m.put(api.NewCredential{Secret: upstreamSecret})
		m.wantStatus(200, "/ask")
		m.wantStatus(200, "/ask")
		m.ExpectCode("invalid_credential", nodetest.Err(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "models", ModelAPI: "github"})))
	})
}

func TestDoctorReportsUnreadableUsage(t *testing.T) {
	runMetered(t, 1, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"answer":"b"}`) }, func(t *testing.T, m metered) {
		for range 10 {
			m.wantStatus(200, "/ask")
		}
		m.awaitMeteringWarning("10 of today's 10 charges are estimates")
	})
}

func TestBatchIsEstimatedFromItsFile(t *testing.T) {
	runMetered(t, 1, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/files/file-1/content" && r.Header.Get("X-Api-Key") == upstreamSecret && r.Header.Get("Authorization") == "" {
			io.WriteString(w, strings.Repeat(`{"custom_id":"a","body":{"model":"m","max_tokens":4000,"a":"bc"}}`+"\n", 2000)) // 10 tokens each
			return
		}
		io.WriteString(w, `{"id":"batch_1"}`)
	}, func(t *testing.T, m metered) {
		m.post("/v1/batches", `{"input_file_id":"file-1"}`, "Content-Type", "application/json")
		m.awaitCosts(1, 2000*(10*1.5+4000*7.5)/1e6)
	})
}
