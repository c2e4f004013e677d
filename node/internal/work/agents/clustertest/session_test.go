//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/stream"
)

// openSession opens a work session as the streaming API does.
func openSession(c *nodetest.Cluster, n *nodetest.Node, agent, resume string, can ...string) stream.Worker {
	c.T().Helper()
	return resumeSession(c, n, agent, resume, can)
}

func resumeSession(c *nodetest.Cluster, n *nodetest.Node, agent, resume string, can []string, held ...api.Held) stream.Worker {
	c.T().Helper()
	if can == nil {
		can = []string{"do:it"}
	}
	m, err := json.Marshal(nodetest.Manifest(agent, 0, can...))
	if err != nil {
		c.T().Fatal(err)
	}
	w, err := n.OpenWork(c.T().Context(), api.WorkHello{AgentID: agent, Manifest: m, Resume: resume, Held: held})
	if err != nil {
		c.T().Fatal(err)
	}
	c.T().Cleanup(w.Close)
	return w
}

func takeOne(c *nodetest.Cluster, w stream.Worker) api.Held {
	c.T().Helper()
	ctx, cancel := context.WithTimeout(c.T().Context(), 3*time.Minute)
	defer cancel()
	got, err := w.Take(ctx, 1)
	if err != nil || len(got) != 1 {
		c.T().Fatalf("%d tasks: %v", len(got), err)
	}
	return api.Held{TaskID: got[0].TaskID, Epoch: got[0].Epoch}
}

// awaitFenced waits until a session is fenced by a newer one.
func awaitFenced(t *testing.T, w stream.Worker) {
	t.Helper()
	select {
	case <-w.Over():
		if e := problem.From(w.Why()); e.Code != "session_fenced" || e.Layer != 2 {
			t.Errorf("ended with %v", w.Why())
		}
	case <-time.After(3 * time.Minute):
		t.Fatal("the older session is not fenced")
	}
}

// Of two simultaneous sessions, exactly one survives.
func TestSimultaneousSessions(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("w", "do:it")
		for range 8 {
			a, b := openSession(c, c.Nodes[0], "w", ""), openSession(c, c.Nodes[1], "w", "")
			stays := a
			select {
			case <-a.Over():
				stays = b
			case <-b.Over():
			case <-time.After(3 * time.Minute):
				t.Fatal("neither session was fenced")
			}
			select {
			case <-stays.Over():
				t.Fatal("both are fenced")
			case <-time.After(100 * time.Millisecond): // allows for a late fence
			}
		}
	})
}

// A resume token opens a new session on any node and keeps the agent's leases. Forged tokens and
// those of other agents are rejected.
func TestResumeTokens(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 5})
		w := openSession(c, c.Nodes[0], "w", "")
		welcome, _ := w.Welcome()
		h := takeOne(c, w)
		for name, x := range map[string]struct{ agent, token string }{"made up": {"w", "bm8gdG9rZW4gYXQgYWxs"}, "not base64": {"w", "!"}, "short": {"w", "AA"},
			"another agent's": {"x", welcome.Resume}, "one letter off": {"w", "A" + welcome.Resume[1:]}} {
			m, _ := json.Marshal(nodetest.Manifest(x.agent, 0, "do:it"))
			if strings.HasPrefix(welcome.Resume, "A") && name == "one letter off" {
				x.token = "B" + welcome.Resume[1:]
			}
			_, err := c.Nodes[1].OpenWork(t.Context(), api.WorkHello{AgentID: x.agent, Manifest: m, Resume: x.token})
			if e := problem.From(err); err == nil || e.Code != "bad_resume_token" || e.Layer != 2 || e.Retry != api.RetryNo {
				t.Errorf("a token that is %s: %v", name, err)
			}
		}
		for i := range 12 { // rotates through the nodes for longer than the lease
			next := resumeSession(c, c.Nodes[(i+1)%3], "w", welcome.Resume, nil, h)
			if x, lost := next.Welcome(); len(lost) > 0 {
				t.Fatalf("lost %+v", lost)
			} else {
				welcome = x
			}
			awaitFenced(t, w)
			w = next
			time.Sleep(450 * time.Millisecond) // a fraction of the lease
		}
		if vs, err := w.Settle(t.Context(), []api.Settlement{{TaskID: id, Epoch: h.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
			t.Fatalf("%+v, %v", vs, err)
		}
		if x := c.Nodes[0].MustTask(id); x.Attempts != 1 || x.State != "completed" {
			t.Errorf("%s after %d attempts", x.State, x.Attempts)
		}
	})
}

// Tasks that a reconnecting agent does not report are released, because its new session would
// otherwise renew them forever. An exactly_once task becomes unknown.
func TestForgottenTasks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"*:*"} }}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		w := openSession(c, n, "w", "")
		kept := n.MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
		h := takeOne(c, w)
		again := n.MustSubmit(api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: "again"})
		takeOne(c, w)
		once := n.MustSubmit(api.TaskSpec{Action: "do", Target: "it", Guarantee: "exactly_once", IdempotencyKey: "once", Verify: []byte(`{"action":"look","target":"it"}`)})
		takeOne(c, w)
		never := n.MustSubmit(api.TaskSpec{Action: "do", Target: "it", Guarantee: "best_effort"})
		takeOne(c, w)
		welcome, _ := w.Welcome()
		w = resumeSession(c, n, "w", welcome.Resume, nil, h)
		if got := takeOne(c, w); got.TaskID != again {
			t.Errorf("got %s again, want %s", got.TaskID, again)
		}
		c.Eventually("the outcome to be unknown", func() error {
			for id, want := range map[string]string{once: "unknown", never: "failed", again: "assigned", kept: "assigned"} {
				if x := n.MustTask(id); x.State != want {
					return fmt.Errorf("%s is %s, want %s", id, x.State, want)
				}
			}
			return nil
		})
		if vs, err := w.Settle(t.Context(), []api.Settlement{{TaskID: kept, Epoch: h.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
			t.Errorf("%+v, %v", vs, err)
		}
	})
}

// A session cannot settle, claim or return a task that it does not hold.
func TestNotHeld(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		w, other := openSession(c, n, "w", ""), openSession(c, n, "x", "")
		id := n.MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
		h := takeOne(c, other)
		vs, err := w.Settle(t.Context(), []api.Settlement{
			{AgentID: "x", TaskID: id, Epoch: h.Epoch, Verdict: "complete"}, // a session acts only as its own agent
			{TaskID: id, Epoch: 0, Verdict: "fail"}, {TaskID: "no such task", Epoch: 1, Verdict: "complete"}, {TaskID: id, Epoch: h.Epoch, Verdict: "shrug"}})
		if err != nil {
			t.Fatal(err)
		}
		for i, v := range vs {
			if v.Error == nil || v.Error.Layer != 5 && v.Error.Layer != 2 || v.Error.Retry != api.RetryNo {
				t.Errorf("%d: %+v", i, v.Error)
			}
		}
		gone, err := w.Claim(t.Context(), []api.HeldClaim{{Held: h, Start: true}})
		if err != nil || len(gone) != 1 || gone[0].Reason != "stale_lease" {
			t.Errorf("%+v, %v", gone, err)
		}
		w.Return([]api.Held{h})
		if vs, err := other.Settle(t.Context(), []api.Settlement{{TaskID: id, Epoch: h.Epoch, Verdict: "complete"}}); err != nil || vs[0].Error != nil {
			t.Errorf("its holder: %+v, %v", vs, err)
		}
	})
}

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
