//go:build e2e

package chaos

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// budgeted is a cluster whose agents call a model under a daily token budget. A node holds at most
// a sixteenth of the budget beyond its calls in flight.
type budgeted struct {
	t       *testing.T
	cluster *proc.Cluster
	admin   *client.Client
	http    *http.Client
	token   string
	served  atomic.Int64
}

const (
	budgetTokens = 16_000
	budgetShare  = budgetTokens / 16
	budgetCall   = 100 // tokens per call
)

// TestBudgetSurvivesNodeFailure kills the control shard's leader while it holds a share of a budget. The
// share counts as spent. The other nodes spend the remainder. After its restart, the node records its call
// and returns the rest of its share, so that the whole budget is spent.
func TestBudgetSurvivesNodeFailure(t *testing.T) {
	t.Parallel()
	day := time.Now().UTC().YearDay()
	b := newBudgeted(t)
	victim := leaderOf(t, b.cluster, 0)
	if !b.call(victim) {
		t.Fatal("the first call was denied")
	}
	victim.Kill()
	for left := 2; left > 0; { // alternate until both nodes are denied
		left = 2
		for _, n := range b.cluster.Nodes() {
			if n != victim && !b.call(n) {
				left--
			}
		}
	}
	if err := victim.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := b.served.Load() * budgetCall
	for b.call(victim) {
	}
	if time.Now().UTC().YearDay() != day {
		t.Log("the budget was reset at midnight during the test")
	} else if spent := b.served.Load() * budgetCall; before < budgetTokens-2*budgetShare || spent < budgetTokens || spent > budgetTokens+3*budgetCall {
		t.Errorf("%d of %d tokens were spent, %d of them before the restart", spent, budgetTokens, before)
	}
}

func newBudgeted(t *testing.T) *budgeted {
	t.Helper()
	b := &budgeted{t: t}
	model := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		b.served.Add(1)
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"usage":{"input_tokens":%d}}`, budgetCall)
	}))
	t.Cleanup(model.Close)
	var err error
	if b.cluster, err = proc.Start(t.Context(), proc.Config{Binary: binary(t), Shards: 1, Secure: true}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.cluster.Close)
	cfg, err := b.cluster.Client(t.Context(), "ann", api.RoleAdmin)
	if err != nil {
		t.Fatal(err)
	}
	if b.admin, err = client.New(cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.admin.Close)
	if _, err := b.admin.PutCredential(t.Context(), api.NewCredential{Name: "models", Origin: model.URL, Header: "x-api-key: @-", Secret: "of-the-test", Allow: []string{"POST /**"}, While: api.WhileRegistered}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.admin.PutBudget(t.Context(), api.Budget{Name: "day", Tokens: budgetTokens}); err != nil {
		t.Fatal(err)
	}
	token, err := b.admin.CreateToken(t.Context(), api.NewToken{Name: "w", Roles: []string{api.RoleAgent}, Agents: []string{"w"}})
	if err != nil {
		t.Fatal(err)
	}
	b.token = token.Token
	b.http = &http.Client{Transport: &http.Transport{TLSClientConfig: cfg.TLS}, Timeout: eventWait}
	t.Cleanup(b.http.CloseIdleConnections)
	return b
}

// call calls the model through n, retrying while there is no leader. It returns false if the budget
// is exhausted.
func (b *budgeted) call(n *proc.Node) bool {
	b.t.Helper()
	for end := time.Now().Add(eventWait); ; time.Sleep(50 * time.Millisecond) { // poll: no event signals a new leader
		r, err := http.NewRequestWithContext(b.t.Context(), http.MethodPost, n.URL()+"/v1/proxy/models/v1/messages", strings.NewReader("{}"))
		if err != nil {
			b.t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+b.token)
		resp, err := b.http.Do(r)
		if err != nil {
			b.t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		switch {
		case err == nil && resp.StatusCode == http.StatusOK:
			return true
		case err == nil && strings.Contains(string(text), "budget_spent"):
			return false
		case err != nil || resp.StatusCode != http.StatusServiceUnavailable || time.Now().After(end):
			b.t.Fatalf("%s: %s %s %v", n.ID, resp.Status, text, err)
		}
		b.t.Logf("%s: %s", n.ID, text)
	}
}
