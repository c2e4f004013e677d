package guarantees_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Over the stream, an exactly_once task completes once, or becomes unknown if the agent cannot tell
// its outcome.
func TestExactlyOnceOverStream(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"do:*"} }}, func(t *testing.T, c *nodetest.Cluster) {
		calls := map[string]int{}
		stop := c.StartWorker(c.ClientOf(c.Nodes...), client.WorkConfig{Manifest: nodetest.Manifest("w", 1, "do:*"), Perform: func(_ context.Context, task *client.Task) api.Settlement {
			calls[task.TaskID]++ // calls are sequential
			if task.IdempotencyKey == "" {
				return api.Settlement{Verdict: "fail", Error: "no key"}
			}
			if task.Target == "doubt" {
				return api.Settlement{Verdict: "unknown", Error: "the line went dead"}
			}
			return api.Settlement{Verdict: "complete", Result: []byte(`"paid"`)}
		}})
		spec := func(target string) api.TaskSpec {
			return api.TaskSpec{Action: "do", Target: target, Guarantee: "exactly_once", IdempotencyKey: target, Rollback: []byte(`{"action":"undo"}`)}
		}
		sure := c.Nodes[0].MustSubmit(spec("it"))
		doubt := api.TaskSpec{Action: "do", Target: "doubt", Guarantee: "exactly_once", IdempotencyKey: "doubt", Verify: []byte(`{"action":"look","target":"it"}`)}
		unsure := c.Nodes[1].MustSubmit(doubt)
		if task, err := c.Nodes[2].Task(t.Context(), sure, 60*time.Second); err != nil || task.State != "completed" || string(task.Result) != `"paid"` || task.Attempts != 1 {
			t.Errorf("%s, attempts %d: %v", task.State, task.Attempts, err)
		}
		c.Eventually("the outcome to be unknown", func() error {
			if x := c.Nodes[2].MustTask(unsure); x.State != "unknown" {
				return errors.New(x.State)
			}
			return nil
		})
		if err := stop(); err != nil {
			t.Error(err)
		}
		if calls[sure] != 1 || calls[unsure] != 1 {
			t.Errorf("calls: %v", calls)
		}
	})
}

// Tasks submitted over a stream are pushed to agents on every node, and each completes once.
func TestStreamLifecycles(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		const tasks = 2000
		var mu sync.Mutex
		ended := map[string]int{}
		all := make(chan struct{})
		handler := func(_ context.Context, task *client.Task) (any, error) {
			mu.Lock()
			defer mu.Unlock()
			if ended[task.TaskID]++; len(ended) == tasks {
				close(all)
			}
			return map[string]string{"by": task.TaskID}, nil
		}
		var stops []func() error
		for i, n := range c.Nodes {
			stops = append(stops, c.StartWorker(c.ClientOf(n), client.WorkConfig{Manifest: nodetest.Manifest(fmt.Sprint("w", i), 0, "do:it"), Handler: handler, Concurrency: 4, Credit: 64}))
		}
		s := c.ClientOf(c.Nodes[1]).Submitter()
		defer s.Close()
		var ids []string
		for i := 0; i < tasks; i += 100 {
			specs := make([]api.TaskSpec, 100)
			for k := range specs {
				specs[k] = api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: fmt.Sprint(i + k), Input: json.RawMessage(`{"n":1}`)}
			}
			vs, err := s.Submit(t.Context(), specs)
			if err != nil {
				t.Fatal(err)
			}
			for _, v := range vs {
				if v.Error != nil {
					t.Fatal(v.Error)
				}
				ids = append(ids, v.TaskID)
			}
		}
		select {
		case <-all:
		case <-time.After(3 * time.Minute):
			t.Fatalf("%d of %d tasks were performed", len(ended), tasks)
		}
		for _, stop := range stops {
			if err := stop(); err != nil {
				t.Error(err)
			}
		}
		for _, id := range ids {
			task, err := c.Nodes[0].Task(t.Context(), id, 60*time.Second)
			if err != nil || task.State != "completed" || task.Attempts != 1 || ended[id] != 1 {
				t.Fatalf("%+v, performed %d times: %v", task, ended[id], err)
			}
		}
	})
}

// When an agent's session closes, its task moves to another agent with a higher epoch, long before
// the lease expires.
func TestConnectedAgentLost(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[1].MustRegister("dies", "x:y")
		c.Nodes[2].MustRegister("lives", "x:y")
		c.Nodes[0].MustSubmit(api.TaskSpec{Action: "x", Target: "y", LeaseSeconds: 600, RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.05}})
		ctx, kill := context.WithCancel(t.Context())
		hello := make(chan struct{}, 8)
		go func() {
			_ = c.Nodes[1].Session(ctx, "dies", nil, func(api.SessionEvent) error { hello <- struct{}{}; return nil })
		}()
		<-hello
		first := c.Nodes[1].MustLease("dies")
		kill()
		second := c.Nodes[2].MustLease("lives")
		if second.TaskID != first.TaskID || second.Epoch <= first.Epoch {
			t.Fatalf("%+v after %+v", second, first)
		}
		if a, err := c.Nodes[0].Agent(t.Context(), "dies"); err != nil || a.State != api.AgentOffline {
			t.Errorf("%v %+v", err, a)
		}
		if v := c.Nodes[1].MustSettle("dies", first, "complete"); v.Error == nil || v.Error.Code != "stale_lease" {
			t.Errorf("zombie: %+v", v)
		}
	})
}
