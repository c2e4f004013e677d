//go:build integration

package clustertest_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestRestrictedCallsDoNotReachTheOrigin(t *testing.T) {
	var received atomic.Int64
	origin := func(http.ResponseWriter, *http.Request) { received.Add(1) }
	runMeteredWith(t, nodetest.Options{Nodes: 3, Shards: 4, Secure: true}, origin, func(t *testing.T, m metered) {
		expect := func(refusal, path, request, task string) {
			t.Helper()
			status, body := m.post(path, request, "X-Quorate-Task", task)
			sent := received.Swap(0) > 0
			if sent != (refusal == "") || sent == (status == http.StatusForbidden) || !strings.Contains(body, refusal) {
				t.Errorf("%s %s: got %d %s and sent = %t, want the refusal %q", path, request, status, body, sent, refusal)
			}
		}
		hold := func(node int, class, parent string) string {
			spec := api.TaskSpec{Action: "do", Target: "it", ParentTaskID: parent}
			spec.Compliance, _ = json.Marshal(api.Compliance{Classification: class})
			id := m.Submit(spec)
			m.Nodes[node].MustLease("b1")
			return id
		}
		m.put(api.NewCredential{Models: []string{"m"}, DataClasses: []string{"Internal", "personal"}})
		m.put(api.NewCredential{Secret: upstreamSecret}) // keeps both lists
		const path, request = "/v1/messages", `{"model":"m"}`
		expect("task of this call is unknown", path, request, "")
		allowed := hold(0, "internal", "")
		expect("", path, request, "")
		expect("names model", path, `{"model":"x"}`, "")
		expect("names model", path+"?model=x", request, "")
		expect("cannot be determined", "/v1/batches", `{"input_file_id":"f"}`, "")
		expect("cannot be determined", "/v1/files", "text", "")
		expect("names model", path+"/count_tokens", `{"model":"x"}`, "")
		expect("", path+"/count_tokens", request, "")
		sensitive := hold(1, "special_category", "")
		for _, task := range []string{sensitive, "", hold(2, "personal", sensitive)} {
			expect("class special_category", path, request, task)
		}
		expect("has none", path, request, hold(0, "", ""))
		expect("", path, request, allowed)

		if v := m.put(api.NewCredential{Allow: []string{"POST /v1/files"}}); !strings.Contains(v.Warning, "--allow '* /**'") {
			t.Errorf("the warning is %q, want the removed rule", v.Warning)
		}
		expect("credential put models --keep --allow 'POST /v1/files' --allow 'POST /v1/messages'", path, request, allowed)
		expect("--allow 'METHOD /PATH'", "/**", request, allowed)
		for _, want := range []bool{true, false} { // only when the class is added
			v := m.put(api.NewCredential{DataClasses: []string{"Internal", "personal", "Public", "confidental"}})
			if strings.Contains(v.Warning, `"confidental"`) != want || strings.Contains(v.Warning, "Public") {
				t.Errorf("the warning is %q, want the mistyped class: %t", v.Warning, want)
			}
		}
		for _, bad := range []api.NewCredential{{Models: []string{""}}, {Models: slices.Repeat([]string{"m"}, 65)}, {DataClasses: []string{"*"}}, {ModelAPI: "none"}} {
			bad.Name = "models"
			m.ExpectCode("invalid_credential", nodetest.Err(m.Admin.PutCredential(t.Context(), bad)))
		}
	})
}

func TestRestrictionsWaitForTheUpgrade(t *testing.T) {
	o := nodetest.Options{Nodes: 1, Secure: true, MaxFormat: func(string) uint8 { return ledger.Format4 }}
	runMeteredWith(t, o, http.NotFound, func(t *testing.T, m metered) {
		if _, err := m.Admin.PutCredential(t.Context(), api.NewCredential{Name: "models", Models: []string{"m"}}); err == nil {
			t.Error("stored a restriction that older nodes would ignore")
		}
	})
}
