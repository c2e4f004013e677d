//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func answersWith(tokens int, after time.Duration) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		select {
		case <-time.After(after):
		case <-r.Context().Done():
		}
		fmt.Fprintf(w, `{"usage":{"input_tokens":10,"output_tokens":%d}}`, tokens)
	}
}

func TestBurstOfLongAnswersStaysNearItsLimit(t *testing.T) {
	for _, x := range []struct {
		budget        api.Budget
		calls, tokens int
	}{{api.Budget{Name: "b", TaskMoney: 2}, 40, 12_000}, {api.Budget{Name: "b", Money: 2}, 100, 20_000}} {
		runMetered(t, 1, answersWith(x.tokens, 2*time.Second), func(t *testing.T, m metered) {
			m.limit(2, "m=1.25/10")
			m.ExpectCode("", nodetest.Err(m.Admin.PutBudget(t.Context(), x.budget)))
			m.Submit(api.TaskSpec{Action: "do", Target: "it"})
			m.Lease("b1")
			m.parallel(x.calls, "/v1/responses", `{"model":"m","max_output_tokens":32000}`)
			got := m.spent()
			t.Logf("%d calls spent %g", x.calls, got)
			if got < 2 || got > 2.6 {
				t.Error("want 2 to 2.6")
			}
		})
	}
}

func TestBusyBudgetDefersTheTask(t *testing.T) {
	runMetered(t, 1, answersWith(1, 70*time.Second), func(t *testing.T, m metered) {
		m.limit(0.2, "m=1.25/10")
		m.Go(func(context.Context) { m.parallel(1, "/v1/responses", `{"model":"m"}`) })
		m.Advance(time.Second)
		m.Go(func(context.Context) { m.parallel(1, "/v1/responses", `{"model":"m"}`) })
		m.Advance(59 * time.Second)
		m.Nodes[0].MustRegister("b1", "do:it")
		m.Submit(api.TaskSpec{Action: "do", Target: "it", RetryPolicy: &api.RetryPolicy{MaxRetries: new(0)}})
		lease := m.Lease("b1")
		m.Advance(2 * time.Second)
		if task := m.failAttempt(lease, false); !strings.Contains(task.LastError, "deferred: ") {
			t.Errorf("the task is %s with %q, want it deferred", task.State, task.LastError)
		}
		m.Advance(10 * time.Second)
	})
}

func TestEachBudgetFollowsTheDeployment(t *testing.T) {
	runMetered(t, 1, answersWith(100_000, 0), func(t *testing.T, m metered) {
		m.Advance(time.Minute) // a new cluster keeps no record of deregistered agents at first
		m.limit(1, "m=0/10")
		m.ExpectCode("", nodetest.Err(m.Admin.PutBudget(t.Context(), api.Budget{Name: "b", Money: 1, Each: true})))
		for i, x := range []struct {
			name   string
			status int
		}{{"bot", 200}, {"bot", 429}, {"builder", 200}} {
			id := fmt.Sprint(x.name, "-", i)
			manifest := api.Manifest{AgentID: id, Name: x.name, Capabilities: []api.Capability{{Action: "do", Target: "it"}}}
			m.ExpectCode("", nodetest.Err(m.Admin.Register(t.Context(), manifest)))
			if status, body := m.post("/v1/responses", `{"model":"m"}`, "X-Quorate-Agent", id); status != x.status {
				t.Errorf("%s: got %d %s, want %d", id, status, body, x.status)
			}
			m.ExpectCode("", m.Admin.Deregister(t.Context(), id))
		}
		m.expectSpent(1)
		m.ExpectCode("", nodetest.Err(m.Admin.CorrectCosts(t.Context(), api.CostCorrection{Credential: "models", Model: "m", Money: new(0.5), Reason: "invoice"})))
		m.expectSpent(0.25)
	})
}

func TestNewPriceRepairsCostsAndBudgets(t *testing.T) {
	runMetered(t, 3, answersWith(20_000, time.Second), func(t *testing.T, m metered) {
		call := func(calls int) int64 { return m.parallel(calls, "/v1/responses", `{"model":"novel"}`) }
		expect := func(calls uint64, money float64) {
			t.Helper()
			m.awaitCosts(calls, money)
			m.expectSpent(money)
		}
		m.limit(5, "m=1/1")
		call(4)
		expect(4, 4.0004)
		correction := api.CostCorrection{Credential: "models", Model: "novel", Reason: "typo"}
		m.ExpectCode("bad_parameter", nodetest.Err(m.Admin.CorrectCosts(t.Context(), correction)))
		call(1) // recorded after the new price
		m.put(api.NewCredential{Prices: []string{"novel=0/200"}})
		expect(5, 20)
		m.put(api.NewCredential{Prices: []string{"novel=0/2"}})
		expect(5, 20) // a change of a price applies only to later calls
		if _, err := m.ClientIn("web", "ann", api.RoleAdmin).CorrectCosts(t.Context(), correction); err == nil {
			t.Error("a fleet's administrator corrected the costs")
		}
		m.ExpectCode("", nodetest.Err(m.Admin.CorrectCosts(t.Context(), correction)))
		call(1)
		expect(6, 0.24)
		want := "novel on " + time.Now().UTC().Format(time.DateOnly) + " from cost 20 to cost 0.2: typo"
		if _, body := m.Nodes[0].Fetch("GET", "/v1/audit?verb=charge_adjust", m.AdminToken, ""); !strings.Contains(body, want) {
			t.Errorf("the audit log has %s, want %q", body, want)
		}
		for day, code := range map[string]string{"2020-01-01": "charge_not_found", "yesterday": "bad_parameter"} {
			correction.Day = day
			m.ExpectCode(code, nodetest.Err(m.Admin.CorrectCosts(t.Context(), correction)))
		}
	})
}

func TestCostsFollowTheDeployment(t *testing.T) {
	runMetered(t, 1, answersWith(100_000, 0), func(t *testing.T, m metered) {
		m.Advance(time.Minute) // a new cluster keeps no record of deregistered agents at first
		m.limit(5, "m=0/10")
		register := func(id, fleet string) {
			manifest := api.Manifest{AgentID: id, Name: "bot", FleetID: fleet, Capabilities: []api.Capability{{Action: "do", Target: "it"}}}
			m.ExpectCode("", nodetest.Err(m.Admin.Register(t.Context(), manifest)))
		}
		for _, id := range []string{"bot-1", "bot-2"} {
			register(id, "web")
			m.post("/v1/responses", `{"model":"m"}`, "X-Quorate-Agent", id)
			m.ExpectCode("", m.Admin.Deregister(t.Context(), id))
		}
		m.awaitCosts(2, 2)
		reader := m.ClientIn("web", "ann", api.RoleAdmin)
		expect := func(f api.CostFilter, want string) {
			t.Helper()
			list, err := reader.Costs(t.Context(), f)
			var rows []string
			for _, row := range list.Costs {
				rows = append(rows, row.AgentID+"="+row.MoneyExact)
			}
			if got := strings.Join(rows, " "); err != nil || got != want {
				t.Errorf("%+v: got %q and %v, want %q", f, got, err, want)
			}
		}
		expect(api.CostFilter{By: "deployment"}, "*web/bot=2")
		expect(api.CostFilter{By: "agent"}, "bot-1=1 bot-2=1")
		expect(api.CostFilter{AgentID: "*web/bot"}, "bot-1=1 bot-2=1")
		expect(api.CostFilter{By: "deployment", AgentID: "bot-1"}, "*web/bot=1")
		register("bot-2", "secret")
		expect(api.CostFilter{By: "deployment"}, "*web/bot=1 bot-2=1")
	})
}

func TestCorrectionIncludesDatedVersions(t *testing.T) {
	runMetered(t, 1, answersWith(100_000, 0), func(t *testing.T, m metered) {
		m.limit(5, "m*=0/10")
		for _, model := range []string{"m-2025-08-07", "m-2026-01-02", "m-mini"} {
			m.post("/v1/responses", `{"model":"`+model+`"}`)
		}
		m.awaitCosts(3, 3)
		expect := func(model string, money *float64, want string) {
			t.Helper()
			got, err := m.Admin.CorrectCosts(t.Context(), api.CostCorrection{Credential: "models", Model: model, Money: money, Reason: "invoice"})
			if err != nil || fmt.Sprint(got) != want {
				t.Errorf("%s: got %v and %v, want %s", model, got, err, want)
			}
		}
		expect("m", new(0.5), "{[m-2025-08-07 m-2026-01-02] 2 2 0.5}")
		expect("m-2025-08-07", nil, "{[m-2025-08-07] 1 0.25 1}")
		m.expectSpent(2.25)
	})
}
