//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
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
