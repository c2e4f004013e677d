//go:build integration

package clustertest_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// expectCheck sends a tool call for a task below a path prefix, and compares the header Quorate-Wait-Check.
func (m *crm) expectCheck(prefix, task, tool, want string) {
	m.t.Helper()
	r, err := http.NewRequestWithContext(m.t.Context(), "POST", m.Nodes[1].URL+prefix+"crm/mcp", strings.NewReader(rawCall(tool)))
	m.ok(r, err)
	r.Header = http.Header{"X-Quorate-Task": {task}, "Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}}
	response, err := m.HTTP(m.token).Do(r)
	m.ok(response, err)
	defer response.Body.Close()
	if got := response.Header.Get("Quorate-Wait-Check"); got != want {
		m.t.Errorf("%s below %s: got status %d and Quorate-Wait-Check %q, want %q", tool, prefix, response.StatusCode, got, want)
	}
}

func TestMCPCheckUsesNoApprovalAndNoBudget(t *testing.T) {
	const call, check = "/v1/proxy/", "/v1/proxy/~check/"
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		task := m.hold(0, "public").TaskID
		m.expectCheck(call, task, "refund", "waiting")
		m.expectCheck(check, task, "refund", "waiting")
		m.approve(m.awaitActions("refund", "awaiting_approval")[0].TaskID)
		m.ok(m.Admin.PutBudget(t.Context(), api.Budget{Name: "one", Calls: 1}))
		for range 3 {
			m.expectCheck(check, task, "refund", "over")
		}
		m.expectRuns()
		m.expectCheck(call, task, "refund", "")
		m.expectRuns("refund")
		m.expectCheck(check, task, "refund", "waiting")
	})
}
