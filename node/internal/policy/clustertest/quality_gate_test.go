//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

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
