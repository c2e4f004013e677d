//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

func TestRejectionReasonIsNotLogged(t *testing.T) {
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		const reason = "the customer is bankrupt"
		m.hold(0, "public")
		session := m.connect(1, nil)
		request := m.request(session, "refund", `{"amount":500}`)
		m.ok(m.ClientIn("", "sam", api.RoleAdmin).Reject(t.Context(), request, api.Judgement{Reason: reason}))
		m.expect(session, "refund", `{"amount":500}`, "error: ", reason)
		if log := m.Log(); strings.Contains(log, reason) || !strings.Contains(log, "code=call_not_allowed") {
			t.Errorf("the log has the reason, or lacks the denial:\n%s", log)
		}
	})
}

func TestToolErrorDoesNotRepeatAMaskedArgument(t *testing.T) {
	const (
		toolError = `{"jsonrpc":"2.0","id":1,"result":{"isError":true,"content":[{"type":"text","text":"ann: hunter2 is wrong"}]}}`
		rpcError  = `{"jsonrpc":"2.0","id":1,"error":{"code":-32602,"message":"ann: hunter2 is wrong"}}`
		success   = `{"jsonrpc":"2.0","id":1,"result":{"content":[{"type":"text","text":"ann: hunter2 is right"}]}}`
		masked    = "ann: (masked) is wrong"
	)
	cases := []struct {
		status            int
		contentType, body string
		want              string
	}{
		{200, "application/json", toolError, masked},
		{200, "application/json", rpcError, masked},
		{200, "text/event-stream", "data: " + toolError + "\n\n", masked},
		{200, "text/event-stream", "id: 7\r\ndata: " + rpcError + "\r\n\r\n", masked},
		{400, "application/json", rpcError, masked},
		{500, "text/plain", "ann: hunter2 is wrong", masked},
		{200, "application/json", success, success},
	}
	runCRM(t, newEra, func(t *testing.T, m *crm) {
		origin := m.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var call struct {
				Params struct{ Arguments struct{ Case int } }
			}
			_ = json.NewDecoder(r.Body).Decode(&call)
			x := cases[call.Params.Arguments.Case]
			w.Header().Set("Content-Type", x.contentType)
			w.WriteHeader(x.status)
			fmt.Fprint(w, x.body)
		}))
		m.ok(m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "crm", Origin: origin, Secret: upstreamSecret, MaskedArguments: []string{"password"}}))
		for i, x := range cases {
			status, got := m.post(1, fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"search",
				"arguments":{"case":%d,"user":"ann","password":"hunter2"}}}`, i))
			if status != x.status || !strings.Contains(got, x.want) {
				t.Errorf("%d %q: got %d %q, want %q", x.status, x.body, status, got, x.want)
			}
		}
	})
}

func TestRuleForAResourceOrPromptGetsAWarning(t *testing.T) {
	const pack = `pack: reads
version: "1"
rules:
  - id: none
    trigger: {verbs: ["crm:resources/read", "crm:file:///hr/*", "crm:Dismissal-Letter", "crm:Files.read/v2", "crm:*", "fetch:https://*"]}
    validations: [{cel: "false"}]
    message: not for agents
`
	runCRM(t, oldEra, func(t *testing.T, m *crm) {
		expect := func(where, text string, want ...string) {
			t.Helper()
			for _, verb := range want {
				if !strings.Contains(text, verb) {
					t.Errorf("%s: got %q, want a warning about %s", where, text, verb)
				}
			}
			if got := strings.Count(text, "of reads@1 names"); got != len(want) {
				t.Errorf("%s: got %d warnings in %q, want %d", where, got, text, len(want))
			}
		}
		doctor := func(node int) string {
			_, report := m.Nodes[node].Fetch("GET", "/v1/doctor", m.AdminToken, "")
			return report
		}
		m.ok(m.Admin.PutPack(t.Context(), pack, ""))
		bound, err := m.Admin.BindFleet(t.Context(), api.DefaultFleet, []string{"reads@1"}, "")
		m.ok(bound, err)
		expect("the binding", bound.Warning, "crm:resources/read", "crm:file:///hr/*")
		for _, prompt := range []string{"dismissal-letter", "greeting"} {
			m.post(1, `{"jsonrpc":"2.0","id":1,"method":"prompts/get","params":{"name":"`+prompt+`"}}`)
		}
		for node := range m.Nodes {
			expect("doctor", doctor(node), "crm:resources/read", "crm:file:///hr/*", "crm:Dismissal-Letter")
		}
		m.ok(m.Admin.BindFleet(t.Context(), api.DefaultFleet, []string{"crm@1"}, ""))
		expect("doctor without the pack", doctor(1))
	})
}
