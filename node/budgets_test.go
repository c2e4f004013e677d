package node

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Proxied calls are charged by the usage in their responses, and an exhausted budget rejects them.
// After a 429 response, callers wait for Retry-After.
func TestBudgets(t *testing.T) {
	t.Parallel()
	var busy atomic.Int32
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/busy" {
			busy.Add(1)
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, "data: {\"message\":{\"model\":\"m-1\",\"usage\":{\"input_tokens\":1000}}}\n\ndata: {\"usage\":{\"output_tokens\":100}}\n\n")
	}))
	t.Cleanup(up.Close)
	c := startGuarded(t, 1)
	ctx := t.Context()
	if _, err := c.admin.PutCredential(ctx, api.NewCredential{Name: "models", Origin: up.URL, Header: "x-api-key: @-", Secret: secretOf, Allow: []string{"* /**"}, While: api.WhileRegistered, Prices: []string{"m*=3/15"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.admin.PutBudget(ctx, api.Budget{Name: "none"}); refusedAs(err) != "invalid_budget" {
		t.Errorf("a budget without a limit: %v", err)
	}
	if _, err := c.admin.PutBudget(ctx, api.Budget{Name: "day", Credential: "models", Tokens: 5000, Open: 4}); err != nil {
		t.Fatal(err)
	}
	c.register(c.nodes[0], "b1", "do:it")
	_, tok := c.as(0, api.NewToken{Name: "builders", Roles: []string{api.RoleAgent}, Agents: []string{"b*"}})
	web := c.https(0)
	done := 0
	for ; done < 50; done++ {
		status, b := web.ask(t, "POST", "/v1/proxy/models/v1/messages", tok.Token, "{}")
		if status == http.StatusTooManyRequests && strings.Contains(b, "budget_spent") && strings.Contains(b, "it resets at") {
			break
		}
		if status != http.StatusOK {
			t.Fatalf("%d %s", status, b)
		}
	}
	if done < 3 || done == 50 {
		t.Errorf("%d calls of 1,100 tokens with a budget of 5,000", done)
	}
	c.eventually("what the calls took is known", func() error {
		v, err := c.admin.Costs(ctx, api.CostFilter{AgentID: "b1"})
		if err != nil || v.Total.Calls != uint64(done) || v.Total.TokensIn != uint64(done)*1000 || v.Total.Money < 0.0044*float64(done) {
			return fmt.Errorf("%+v, %w", v, err)
		}
		return nil
	})
	if v, err := c.admin.Budgets(ctx); err != nil || len(v.Budgets) != 1 || len(v.Budgets[0].Use) == 0 {
		t.Errorf("%+v, %v", v, err)
	}
	if v, err := c.admin.Doctor(ctx); err != nil || !slices.ContainsFunc(v.Checks, func(x api.DoctorCheck) bool {
		return x.Name == "budgets" && x.Status == "warn" && strings.Contains(x.Detail, "day")
	}) {
		t.Errorf("the doctor says nothing of a budget that is spent: %+v, %v", v, err)
	}
	if err := c.admin.RemoveBudget(ctx, "day"); err != nil {
		t.Fatal(err)
	}
	began := time.Now() // the pause starts before the response arrives
	if status, _ := web.ask(t, "GET", "/v1/proxy/models/busy", tok.Token, ""); status != http.StatusTooManyRequests {
		t.Errorf("%d", status)
	}
	if status, b := web.ask(t, "GET", "/v1/proxy/models/v1/models", tok.Token, ""); status != http.StatusOK || time.Since(began) < 500*time.Millisecond || busy.Load() != 1 {
		t.Errorf("after a pause of %s: %d %s", time.Since(began), status, b)
	}
}
