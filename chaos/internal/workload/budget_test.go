package workload

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// pipeListener serves in-memory connections.
type pipeListener struct {
	net.Listener
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	a, b := net.Pipe()
	select {
	case l.conns <- b:
		return a, nil
	case <-l.closed: // a transport may finish a spare dial after the test
		return nil, net.ErrClosed
	}
}

// faultyCluster forwards calls until the provider has billed the allowed amount, and reports that counted were spent.
func faultyCluster(p *provider, allowed, counted float64) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var response any = api.Budget{PutAt: new(time.Now().Add(time.Hour))}
		switch {
		case strings.HasPrefix(r.URL.Path, "/v1/proxy/") && p.bill("key-of-b") < allowed:
			r.Header.Set("X-Api-Key", "key-of-b")
			p.ServeHTTP(httptest.NewRecorder(), r)
		case strings.HasPrefix(r.URL.Path, "/v1/proxy/"):
			w.WriteHeader(http.StatusTooManyRequests)
			response = api.Error{Code: "budget_spent"}
		case r.URL.Path == "/v1/budgets":
			response = api.BudgetList{Budgets: []api.Budget{{Name: "b", Use: []api.BudgetUse{{Spent: counted, Until: time.Now().AddDate(0, 1, 0)}}}}}
		case strings.HasSuffix(r.URL.Path, "/nodes"):
			response = api.NodeList{Nodes: make([]api.ClusterNode, 3)}
		}
		_ = json.NewEncoder(w).Encode(response) // the caller notices a failure
	}
}

func TestPlantedOverdraftIsCaught(t *testing.T) {
	for _, x := range []struct {
		allowed, counted float64
		want             []string
	}{{budgetLimit, budgetLimit, nil}, {budgetLimit + 4, 99, []string{oracle.RuleOverdraft}}, {budgetLimit, budgetLimit - 4, []string{oracle.RuleUncounted}}} {
		synctest.Test(t, func(t *testing.T) {
			l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
			cfg := client.Config{URLs: []string{"http://127.0.0.1:1"}, OnlyURLs: true, Dial: l.dial}
			w := &Workload{cfg: Config{Drain: time.Minute, Client: func(string) client.Config { return cfg }}, log: oracle.NewLog()}
			s := &spenders{Workload: w, provider: provider{bills: map[string]float64{}}, http: w.httpClient(modelTimeout), urls: cfg.URLs}
			server := &http.Server{Handler: faultyCluster(&s.provider, x.allowed, x.counted)}
			go server.Serve(l)
			defer server.Close()
			var err error
			if w.admin, err = client.New(cfg); err != nil {
				t.Fatal(err)
			}
			defer w.admin.Close()
			s.spend(t.Context(), "b", false)
			if found := w.log.Check([]string{countBudget}); !slices.EqualFunc(found, x.want, func(v oracle.Violation, rule string) bool { return v.Rule == rule }) {
				t.Errorf("got %v, want %v", found, x.want)
			}
		})
	}
}
