package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
)

const (
	countBudget = "budgets spent"

	budgetLimit    = 20
	callersPerNode = 3
	callCost       = 1    // the highest; every second call costs half
	callTokens     = 1000 // output limit of a call, at tokenPrice
	tokenPrice     = "*=0/1000"
	modelDelay     = 400 * time.Millisecond // long enough that most kills interrupt calls
	modelTimeout   = 2 * time.Minute
)

// provider is a mock model provider that keeps its own bill for each API key.
type provider struct {
	mu    sync.Mutex
	calls int
	bills map[string]float64

	unanswered atomic.Int64 // billed calls whose caller has not got the response
}

func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	p.calls++
	p.unanswered.Add(1)
	tokens := callTokens / (1 + p.calls%2)
	p.bills[r.Header.Get("X-Api-Key")] += callCost * float64(tokens) / callTokens // even if the caller has gone
	p.mu.Unlock()
	Sleep(r.Context(), modelDelay)
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"model":"mock","choices":[],"usage":{"prompt_tokens":1,"completion_tokens":%d}}`, tokens)
}

func (p *provider) bill(key string) float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bills[key]
}

// spenders exhausts one budget after another, through all nodes at once.
type spenders struct {
	*Workload
	provider provider
	origin   string
	token    string
	http     *http.Client
	urls     []string
	unquoted int // tokens by which the provider may exceed the output limit in this round
}

// startBudgets starts to spend budgets, unless the cluster runs a release that does not promise the bound.
func (w *Workload) startBudgets(ctx context.Context) error {
	const name = "spender"
	_, err := w.admin.PutBudget(ctx, api.Budget{Name: name, Agent: name, MonthMoney: 1e6}) // a second account for every call
	if e, ok := errors.AsType[*api.Error](err); ok && slices.Contains([]int{http.StatusBadRequest, http.StatusNotFound, http.StatusUnprocessableEntity}, e.Status) {
		return nil
	} else if err != nil {
		return fmt.Errorf("create budget: %w", err)
	}
	s, err := w.newSpenders(ctx, name)
	if err != nil {
		return err
	}
	w.hasBudgets = true
	round := 0
	w.repeat(name, func(ctx context.Context) {
		round++
		s.unquoted = round % 3 * callTokens / 4
		s.spend(ctx, fmt.Sprint("model-", round), round%2 == 0)
	})
	return nil
}

func (w *Workload) newSpenders(ctx context.Context, agent string) (*spenders, error) {
	token, err := w.admin.CreateToken(ctx, api.NewToken{Name: agent, Roles: []string{api.RoleAgent}, Agents: []string{agent}})
	if err != nil {
		return nil, err
	}
	s := &spenders{Workload: w, provider: provider{bills: map[string]float64{}}, token: token.Token, http: w.httpClient(modelTimeout), urls: w.cfg.Client(clientHost).URLs}
	w.closers = append(w.closers, s.http.CloseIdleConnections)
	s.origin, err = w.serve(&s.provider)
	return s, err
}

// spend creates a budget and a credential of the given name, exhausts the budget, and records the bill. If
// lowered is set, the budget starts high and is lowered while nodes hold shares of it.
func (s *spenders) spend(ctx context.Context, name string, lowered bool) {
	key, b := "key-of-"+name, api.Budget{Name: name, Credential: name, MonthMoney: budgetLimit}
	if lowered {
		b.MonthMoney *= 1000
	}
	var created api.Budget
	err := Await(ctx, s.cfg.Drain, func(ctx context.Context) (err error) { // a key rotation rejects credentials for a moment
		if created, err = s.admin.PutBudget(ctx, b); err == nil {
			_, err = s.admin.PutCredential(ctx, api.NewCredential{Name: name, Origin: s.origin, Header: "X-Api-Key: @-", Secret: key,
				Allow: []string{"POST /**"}, While: api.WhileRegistered, Prices: []string{tokenPrice}})
		}
		return err
	})
	if s.failed(ctx, "create a budget and a credential", err) {
		return
	}
	bill := oracle.Bill{Budget: name, Limit: budgetLimit, Call: callCost}
	var callers sync.WaitGroup
	for _, url := range slices.Repeat(s.urls, callersPerNode) {
		callers.Go(func() {
			for !s.refused(ctx, url, name) && Sleep(ctx, pollInterval) {
			}
		})
	}
	if b.MonthMoney = budgetLimit; lowered && Sleep(ctx, 2*modelDelay) {
		s.failed(ctx, "lower a budget", Await(ctx, s.cfg.Drain, func(ctx context.Context) error {
			_, err := s.admin.PutBudget(ctx, b)
			return err
		}))
		bill.Limit = max(budgetLimit, s.provider.bill(key)+float64(len(s.urls)*callersPerNode*callCost))
	}
	if callers.Wait(); ctx.Err() != nil && s.draining.Load() && s.provider.bill(key) <= bill.Limit {
		s.log.Report(oracle.RuleStalled, "budget %s never refused its callers, although only %g of it were billed", name, s.provider.bill(key))
	}
	bill.Excess = float64(len(s.urls)*callersPerNode+int(s.provider.unanswered.Swap(0))) * callCost * float64(s.unquoted) / callTokens
	bill.Billed = s.provider.bill(key)
	s.record(context.WithoutCancel(ctx), bill, created.PutAt)
	// A repeated request finds nothing to delete, and a leftover does no harm.
	_, _ = s.admin.RemoveCredential(ctx, name), s.admin.RemoveBudget(ctx, name)
}

// refused makes one call through a node, and reports whether the budget rejected it.
func (s *spenders) refused(ctx context.Context, node, credential string) bool {
	body := fmt.Sprintf(`{"model":"mock","max_tokens":%d,"messages":[{"role":"user","content":"hi"}]}`, callTokens-s.unquoted)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, node+"/v1/proxy/"+credential+"/v1/chat/completions", strings.NewReader(body))
	if err != nil {
		return false
	}
	req.Header.Set("Authorization", "Bearer "+s.token)
	req.Header.Set("Content-Type", "application/json")
	resp, err := s.http.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // a broken response is no rejection
	if resp.StatusCode == http.StatusOK {
		s.provider.unanswered.Add(-1)
	}
	return resp.StatusCode == http.StatusTooManyRequests && strings.Contains(string(text), `"budget_spent"`)
}

// record adds the cluster's figures to a bill and logs it, unless the budget was reset since it was created.
func (s *spenders) record(ctx context.Context, bill oracle.Bill, created *time.Time) {
	var budgets api.BudgetList
	var nodes api.NodeList
	if s.failed(ctx, "read the budgets", Await(ctx, s.cfg.Drain, func(ctx context.Context) (err error) {
		if budgets, err = s.admin.Budgets(ctx); err == nil {
			nodes, err = s.admin.Nodes(ctx)
		}
		return err
	})) {
		return
	}
	bill.Nodes = min(len(nodes.Nodes), len(s.urls)+1) // one may have been replaced
	for _, b := range budgets.Budgets {
		// A wrong clock can start a new month. The time of the creation is approximate.
		if b.Name == bill.Budget && len(b.Use) == 1 && created.Add(-time.Minute).After(b.Use[0].Until.AddDate(0, -1, 0)) {
			bill.Counted = b.Use[0].Spent + b.Use[0].Reserved + b.Use[0].Unaccounted
			s.log.With(func() { s.log.Bills = append(s.log.Bills, bill) })
			s.log.Count(countBudget)
		}
	}
}
