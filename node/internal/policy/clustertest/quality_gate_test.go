//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// decodeDocExample decodes the first JSON example of a documentation page.
func decodeDocExample(t *testing.T, page string, into any) {
	t.Helper()
	b, err := os.ReadFile("../../../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(b), "```json\n")
	example, _, _ := strings.Cut(rest, "```")
	if err := json.Unmarshal([]byte(example), into); err != nil {
		t.Fatalf("docs/%s: %v", page, err)
	}
}

// A result must pass the task's own gate, taken from docs/quality.md, and the cluster's gates for
// its fleet and capability.
func TestGates(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		n.MustRegister("w1", "write:summary", "review:summary")
		n.MustRegister("w2", "review:summary")

		if _, err := n.PutGate(ctx, api.NamedGate{Name: "sources", Capability: "write:*", By: "ann", Gate: api.Gate{Expression: "result.sources > 0"}}); err != nil {
			t.Fatal(err)
		}
		var spec api.TaskSpec
		decodeDocExample(t, "quality.md", &spec)
		spec.RetryPolicy = &api.RetryPolicy{InitialDelaySeconds: 0.001, MaxDelaySeconds: 0.001}
		id := n.MustSubmit(spec)

		l := n.MustLease("w1")
		v := n.MustComplete("w1", l, `{"sources":0}`)
		if !strings.Contains(v.Reason, "missing property 'text'") || !strings.Contains(v.Reason, "sources: result.sources > 0 is false") {
			t.Errorf("%+v", v)
		}
		l = n.MustLease("w1")
		if l.TaskID != id || l.Attempt != 2 || len(l.Pitfalls) != 1 || l.Pitfalls[0].Error != v.Reason {
			t.Errorf("the next attempt lacks the failure reason: %+v", l)
		}
		for _, passed := range []bool{false, true} {
			if v := n.MustComplete("w1", l, `{"sources":2,"text":"All."}`); v.State != "submitted" || v.Reason != "" {
				t.Errorf("%+v", v)
			}
			if why, err := n.Why(ctx, id); err != nil || !strings.Contains(why.Summary, "waits for its check") {
				t.Errorf("%+v %v", why, err)
			}
			if ls, err := n.Lease(ctx, api.LeaseRequest{AgentID: "w1"}); err != nil || len(ls.Tasks) > 0 {
				t.Errorf("the performer was offered its own check: %+v %v", ls, err)
			}
			check := n.MustLease("w2")
			if !strings.Contains(string(check.Context), id) {
				t.Errorf("%+v", check)
			}
			n.MustComplete("w2", check, fmt.Sprintf(`{"passed":%v,"reason":"too short"}`, passed))
			if !passed {
				if l = n.MustLease("w1"); len(l.Pitfalls) != 1 || l.Pitfalls[0].Error != "too short" {
					t.Errorf("%+v", l)
				}
			}
		}
		if x := n.MustTask(id); x.State != "completed" || x.Attempts != 3 || string(x.Result) != `{"sources":2,"text":"All."}` || !strings.Contains(string(x.Gate), `"gates":["sources"]`) {
			t.Errorf("%+v", x)
		}
		g, err := n.Gates(ctx)
		if err != nil || len(g.Gates) != 1 || g.Gates[0].By != "ann" || len(g.Checkers) != 1 || g.Checkers[0] != (api.Checker{AgentID: "w2", Passed: 1, Refused: 1, Rate: .5}) {
			t.Errorf("%+v %v", g, err)
		}
		if err := n.RemoveGate(ctx, "sources", "ann"); err != nil {
			t.Fatal(err)
		}
		if err := n.RemoveGate(ctx, "sources", "ann"); nodetest.Code(err) != "gate_not_found" {
			t.Error(err)
		}
	})
}

// A check that returns no verdict is retried. It neither passes the result nor uses an attempt of its author.
func TestBrokenChecker(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("author", "write:summary")
		n.MustRegister("judge", "review:summary")
		id := n.MustSubmit(api.TaskSpec{Action: "write", Target: "summary", Gate: json.RawMessage(`{"check":{"action":"review","max_retries":2}}`)})
		n.MustComplete("author", n.MustLease("author"), `"text"`)
		check := n.MustTask(id).CheckTaskID
		for _, result := range []string{`{"error":"rate limit"}`, `"I cannot say"`, `{"passed":"maybe"}`} {
			c.AwaitState(check, "ready")
			l := n.MustLease("judge")
			v := n.MustComplete("judge", l, result)
			if !strings.Contains(v.Reason, "no verdict") || !strings.Contains(v.Reason, result) {
				t.Errorf("%s: %+v", result, v)
			}
			if v.State == "failed" && n.MustComplete("judge", l, result).Reason != v.Reason {
				t.Error("a repeated request gets another response")
			}
			if x := n.MustTask(id); x.State != "submitted" || x.Attempts != 1 || x.CheckTaskID != check {
				t.Fatalf("after %s: %+v", result, x)
			}
		}
		c.AwaitState(check, "failed")
		why, err := n.Why(t.Context(), id)
		if details := strings.Join(why.Details, " "); err != nil || !strings.Contains(details, "quorate task retry "+check) || !strings.Contains(details, "maybe") {
			t.Errorf("%+v %v", why, err)
		}
		if _, err := n.Retry(t.Context(), check, "ann"); err != nil {
			t.Fatal(err)
		}
		n.MustComplete("judge", n.MustLease("judge"), "\"```json\\n{\\\"passed\\\": true}\\n```\"")
		if x := n.MustTask(id); x.State != "completed" || x.Attempts != 1 || x.LastError != "" {
			t.Errorf("%+v", x)
		}
		if g, err := n.Gates(t.Context()); err != nil || len(g.Checkers) != 1 || g.Checkers[0].Refused != 0 {
			t.Errorf("%+v %v", g, err)
		}
	})
}

// A worker on a stream learns why its result was rejected.
func TestWorkerLogsTheReason(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		logged := make(lines, 100)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() {
			_ = c.Admin.WorkWith(ctx, client.WorkConfig{Manifest: api.Manifest{AgentID: "w1", Capabilities: []api.Capability{{Action: "write", Target: "summary"}}},
				Logger:  slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelWarn})),
				Handler: func(context.Context, *client.Task) (any, error) { return json.RawMessage(`{"n":1}`), nil }}) // it ends with ctx
		})
		id := c.Submit(api.TaskSpec{Action: "write", Target: "summary", Gate: json.RawMessage(`{"expression":"result.n / 2 > 0.5"}`)})
		if line := <-logged; !strings.Contains(line, id) || !strings.Contains(line, "result.n / 2 > 0.5 is false") {
			t.Error(line)
		}
	})
}

// lines receives log lines.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

// An exactly_once effect is not repeated when its result fails a gate, and Why explains the state.
func TestGateOfAnEffect(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"pay:*"} }}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("w1", "pay:bill")
		id := n.MustSubmit(api.TaskSpec{Action: "pay", Target: "bill", Guarantee: "exactly_once", IdempotencyKey: "bill-1", Verify: json.RawMessage(`{"action":"look"}`),
			Gate: json.RawMessage(`{"expression":"result.receipt > 0","check":{"action":"audit"}}`)})
		l := n.MustLease("w1")
		n.MustComplete("w1", l, `{"receipt":0}`)
		if why, err := n.Why(t.Context(), id); err != nil || why.State != "unknown" || !strings.Contains(why.Summary, "the result failed the quality gate: result.receipt > 0 is false") {
			t.Errorf("%+v %v", why, err)
		}
		n.MustComplete("w1", l, `{"receipt":7}`)
		check := n.MustTask(id).CheckTaskID
		if _, err := n.Cancel(t.Context(), check, "ann", ""); err != nil {
			t.Fatal(err)
		}
		if why, err := n.Why(t.Context(), id); err != nil || !strings.Contains(strings.Join(why.Details, " "), "quorate task retry "+check) {
			t.Errorf("%+v %v", why, err)
		}
		if _, err := n.Retry(t.Context(), check, "ann"); err != nil {
			t.Fatal(err)
		}
		n.MustRegister("w2", "audit:bill")
		n.MustComplete("w2", n.MustLease("w2"), `true`)
		c.Eventually("the task to complete", func() error {
			if x := n.MustTask(id); x.State != "completed" {
				return fmt.Errorf("%+v", x)
			}
			return nil
		})
	})
}

func TestInvalidGates(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		for want, g := range map[string]api.NamedGate{
			"needs a schema":     {Name: "g"},
			"external reference": {Name: "g", Gate: api.Gate{Schema: json.RawMessage(`{"$ref":"http://127.0.0.1:1/s.json"}`)}},
			"cel:":               {Name: "g", Gate: api.Gate{Expression: "result +"}},
			"letters":            {Name: "../g", Gate: api.Gate{Expression: "true"}},
			"ACTION:TARGET":      {Name: "g", Capability: "write", Gate: api.Gate{Expression: "true"}},
		} {
			if _, err := c.Nodes[0].PutGate(t.Context(), g); nodetest.Code(err) != "invalid_gate" || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", want, err)
			}
		}
		task := api.TaskSpec{Action: "write", Target: "summary", Gate: json.RawMessage(`{"gates":["none"]}`)}
		if vs, err := c.Nodes[0].Submit(t.Context(), []api.TaskSpec{task}, "test"); err != nil || vs[0].Error == nil || vs[0].Error.Code != "gate_not_found" {
			t.Errorf("%+v %v", vs, err)
		}
	})
}
