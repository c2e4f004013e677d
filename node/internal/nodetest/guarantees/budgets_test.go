package guarantees_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Proxied calls are charged by the usage in their responses, and an exhausted budget rejects them.
// After a 429 response, callers wait for Retry-After.
func TestBudgets(t *testing.T) {
	var busy atomic.Int32
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		origin := c.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/busy" {
				busy.Add(1)
				w.Header().Set("Retry-After", "1")
				w.WriteHeader(http.StatusTooManyRequests)
				return
			}
			w.Header().Set("Content-Type", "text/event-stream")
			io.WriteString(w, "data: {\"message\":{\"model\":\"m-1\",\"usage\":{\"input_tokens\":1000}}}\n\ndata: {\"usage\":{\"output_tokens\":100}}\n\n")
		}))

		ctx := t.Context()
		if _, err := c.Admin.PutCredential(ctx, api.NewCredential{Name: "models", Origin: origin, Header: "x-api-key: @-", Secret: upstreamSecret, Allow: []string{"* /**"}, While: api.WhileRegistered, Prices: []string{"m*=3/15"}}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Admin.PutBudget(ctx, api.Budget{Name: "none"}); nodetest.Code(err) != "invalid_budget" {
			t.Errorf("a budget without a limit: %v", err)
		}
		if _, err := c.Admin.PutBudget(ctx, api.Budget{Name: "day", Credential: "models", Tokens: 5000, Open: 4}); err != nil {
			t.Fatal(err)
		}
		c.Nodes[0].MustRegister("b1", "do:it")
		_, tok := c.Nodes[0].ClientAs(api.NewToken{Name: "builders", Roles: []string{api.RoleAgent}, Agents: []string{"b*"}})

		done := 0
		for ; done < 50; done++ {
			status, b := c.Nodes[0].Fetch("POST", "/v1/proxy/models/v1/messages", tok.Token, "{}")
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
		c.Eventually("the recorded costs", func() error {
			v, err := c.Admin.Costs(ctx, api.CostFilter{AgentID: "b1"})
			if err != nil || v.Total.Calls != uint64(done) || v.Total.TokensIn != uint64(done)*1000 || v.Total.Money < 0.0044*float64(done) {
				return fmt.Errorf("%+v, %w", v, err)
			}
			return nil
		})
		if v, err := c.Admin.Budgets(ctx); err != nil || len(v.Budgets) != 1 || len(v.Budgets[0].Use) == 0 {
			t.Errorf("%+v, %v", v, err)
		}
		if v, err := c.Admin.Doctor(ctx); err != nil || !slices.ContainsFunc(v.Checks, func(x api.DoctorCheck) bool {
			return x.Name == "budgets" && x.Status == "warn" && strings.Contains(x.Detail, "day")
		}) {
			t.Errorf("Doctor does not report the exhausted budget: %+v, %v", v, err)
		}
		if err := c.Admin.RemoveBudget(ctx, "day"); err != nil {
			t.Fatal(err)
		}
		began := time.Now() // the pause starts before the response arrives
		if status, _ := c.Nodes[0].Fetch("GET", "/v1/proxy/models/busy", tok.Token, ""); status != http.StatusTooManyRequests {
			t.Errorf("%d", status)
		}
		if status, b := c.Nodes[0].Fetch("GET", "/v1/proxy/models/v1/models", tok.Token, ""); status != http.StatusOK || time.Since(began) < 500*time.Millisecond || busy.Load() != 1 {
			t.Errorf("after a pause of %s: %d %s", time.Since(began), status, b)
		}
	})
}

// upstreamSecret must not appear in any response.
const upstreamSecret = "s3cr3t-of-the-upstream-0123456789"
