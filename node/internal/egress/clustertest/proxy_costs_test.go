//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// pricedModel stores the credential "models", whose calls cost 0.0045 each, and returns a function that makes one.
func pricedModel(c *nodetest.Cluster) (call func(n *nodetest.Node, header ...string) http.Header) {
	origin := c.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("X-Request-Id", "req_origin")
		io.WriteString(w, `{"model":"m-1","usage":{"input_tokens":1000,"output_tokens":100}}`)
	}))
	c.ExpectCode("", nodetest.Err(c.Admin.PutCredential(c.T().Context(), api.NewCredential{Name: "models", Origin: origin, Header: "x-api-key: @-", Secret: upstreamSecret,
		Allow: []string{"* /**"}, Prices: []string{"m*=3/15"}})))
	agent := c.HTTP(c.Token(api.NewToken{Name: "bot", Roles: []string{api.RoleAgent}, Agents: []string{"bot"}}))
	return func(n *nodetest.Node, header ...string) http.Header {
		r, _ := http.NewRequest("POST", n.URL+"/v1/proxy/models/v1/messages", strings.NewReader(`{"model":"m-1","max_tokens":100,"messages":[{"content":"PRIVATE"}]}`))
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		resp, err := agent.Do(r)
		if err != nil {
			c.T().Error(err)
			return nil
		}
		defer resp.Body.Close()
		if b, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
			c.T().Errorf("%s: %s", resp.Status, b)
		}
		return resp.Header
	}
}

// awaitCosts returns all pages of a list once its total has the given number of calls.
func awaitCosts(c *nodetest.Cluster, f api.CostFilter, calls uint64) (all api.CostList) {
	c.T().Helper()
	c.Eventually("the recorded costs", func() (err error) {
		if all, err = c.Admin.Costs(c.T().Context(), f); err != nil || all.Total.Calls != calls {
			return fmt.Errorf("%+v, %v", all.Total, err)
		}
		return nil
	})
	for f.Cursor = all.NextCursor; f.Cursor != ""; {
		page, err := c.Admin.Costs(c.T().Context(), f)
		if err != nil || page.Total != all.Total {
			c.T().Fatalf("%+v, %v", page, err)
		}
		all.Costs, f.Cursor = append(all.Costs, page.Costs...), page.NextCursor
	}
	return all
}

func expectOneCallPerTask(c *nodetest.Cluster, tasks int) {
	c.T().Helper()
	list := awaitCosts(c, api.CostFilter{By: "task,model", Limit: 4}, uint64(tasks))
	for _, x := range list.Costs {
		if len(list.Costs) != tasks || x.Calls != 1 || x.MoneyExact != "0.0045" || x.Model != "m-1" || x.TaskID == "" {
			c.T().Fatalf("%d rows, with %+v", len(list.Costs), x)
		}
	}
}

// Each task is the child of the one before it, and makes one call, mostly through a node other than that of its lease.
func TestEachCallIsChargedToItsTask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true, Shards: 2, LogRetain: 16}, func(t *testing.T, c *nodetest.Cluster) {
		call, n, ids := pricedModel(c), c.Nodes[0], []string{""}
		n.MustRegister("bot", "do:it")
		c.ExpectCode("", nodetest.Err(c.Admin.PutBudget(t.Context(), api.Budget{Name: "cap", Money: 50})))
		for i := range 10 {
			ids = append(ids, n.MustSubmit(api.TaskSpec{Action: "do", Target: "it", ParentTaskID: ids[i]}))
			l := n.MustLease("bot")
			if got := call(c.Nodes[i/4]).Values("X-Request-Id"); len(got) != 1 || got[0] != "req_origin" {
				t.Errorf("X-Request-Id: %q", got)
			}
			n.MustSettle("bot", l, "complete")
		}
		if want := `quorate_l2_proxy_tokens_total{credential="models",direction="input",fleet="*",model="m-1"} 4000`; !strings.Contains(n.Scrape(), want) {
			t.Errorf("the metrics lack %s", want)
		}
		expectOneCallPerTask(c, 10)
		for _, want := range []string{`quorate_l2_budget_limit{budget="cap",limit="money_per_day"} 50`, `quorate_l2_budget_used{budget="cap",limit="money_per_day"} 0.045`} {
			if !strings.Contains(c.Leader(0).Scrape(), want) {
				t.Errorf("the metrics lack %s", want)
			}
		}
		c.Advance(10 * time.Second) // a checkpoint
		c.RestartAll()
		expectOneCallPerTask(c, 10)
		awaitCosts(c, api.CostFilter{TaskID: ids[4]}, 1)
		awaitCosts(c, api.CostFilter{TaskID: ids[4], Children: true}, 7)
		day := awaitCosts(c, api.CostFilter{By: "day"}, 10).Costs[0]
		if got := awaitCosts(c, api.CostFilter{From: day.Day, To: day.Day, By: "agent", Top: 1}, 10); got.Total.MoneyExact != "0.045" || got.Costs[0].AgentID != "bot" {
			t.Errorf("%+v", got)
		}
		awaitCosts(c, api.CostFilter{To: "1999-12-31"}, 0)
		for _, f := range []api.CostFilter{{By: "colour"}, {From: "1.2.2026"}, {From: "2026-02-02", To: "2026-02-01"}, {Days: 1, To: "2026-02-01"}, {Children: true}, {TaskID: "x"},
			{Cursor: "x"}, {Limit: api.MaxPage + 1}, {Top: 1, Limit: 1}} {
			c.ExpectCode("bad_parameter", nodetest.Err(c.Admin.Costs(t.Context(), f)))
		}
	})
}

func TestCallsOfAStreamingWorkerAreChargedToItsTasks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		call := pricedModel(c)
		c.Nodes[0].MustSubmitMany(20, api.TaskSpec{Action: "do", Target: "it"})
		defer c.StartWorker(c.ClientOf(c.Nodes[0]), client.WorkConfig{Manifest: nodetest.Manifest("bot", 0, "do:it"), Concurrency: 1,
			Handler: func(context.Context, *client.Task) (any, error) {
				c.Advance(5 * time.Millisecond) // less than a worker waits before it reports the start
				call(c.Nodes[1])
				return nil, nil
			}})()
		expectOneCallPerTask(c, 20)
	})
}

// A model call's span is below the attempt's, has no text of the request, and survives a busy collector and a shutdown.
func TestModelCallSpan(t *testing.T) {
	var collector string
	config := func(cfg *node.Config) { cfg.OTLPEndpoint = collector }
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true, Config: config}, func(t *testing.T, c *nodetest.Cluster) {
		var mu sync.Mutex
		var bodies []string
		collector = c.NewHost().Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			b, _ := io.ReadAll(r.Body)
			mu.Lock()
			defer mu.Unlock()
			if bodies = append(bodies, string(b)); len(bodies) == 1 {
				w.Header().Set("Retry-After", "1")
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}))
		c.RestartAll()
		call, n := pricedModel(c), c.Nodes[0]
		n.MustRegister("bot", "do:it")
		n.MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
		l := n.MustLease("bot")
		call(n)
		n.MustSettle("bot", l, "complete")
		n.Stop()
		mu.Lock()
		defer mu.Unlock()
		got, attempt := strings.Join(bodies[min(1, len(bodies)):], ""), l.Traceparent[36:52]
		for _, want := range []string{`"parentSpanId":"` + attempt + `","name":"chat m-1","kind":3`, `"spanId":"` + attempt, `"name":"task do"`,
			`{"key":"gen_ai.usage.input_tokens","value":{"intValue":"1000"}}`, `{"key":"gen_ai.provider.name","value":{"stringValue":"anthropic"}}`} {
			if !strings.Contains(got, want) || strings.Contains(got, "PRIVATE") {
				t.Errorf("want %s in %s", want, got)
			}
		}
	})
}
