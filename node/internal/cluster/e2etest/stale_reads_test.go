//go:build e2e

package e2etest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/problem"
)

// A node without a quorum rejects linearizable reads but serves stale ones.
func TestStaleReads(t *testing.T) {
	t.Parallel()
	c := realtime.Start(t, 3, nil)
	n := c.Nodes[0]
	c.Register(n, "a", "do:it")
	id := c.Submit(n, api.TaskSpec{Action: "do", Target: "it"})
	stale := api.WithStale(t.Context())
	for _, n := range c.Nodes { // each reads its own replica
		c.Eventually("the task everywhere", func() error {
			_, err := n.Task(stale, id, 0)
			if err == nil {
				_, err = n.Agent(stale, "a")
			}
			return err
		})
	}
	for _, gone := range c.Nodes[1:] {
		if err := gone.Close(); err != nil {
			t.Fatal(err)
		}
	}
	c.Nodes = c.Nodes[:1]
	short, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := n.Task(short, id, 0); err == nil {
		t.Fatal("a node without a quorum answered a linearizable read")
	} else if e := (*api.Error)(nil); !errors.As(err, &e) || e.Layer != 5 {
		t.Fatalf("refused with %v", err)
	}
	task, err := n.Task(stale, id, 0)
	if err != nil || task.TaskID != id {
		t.Fatalf("stale read: %+v, %v", task, err)
	}
	page, err := n.Tasks(stale, api.TaskFilter{})
	if err != nil || len(page.Tasks) != 1 {
		t.Fatalf("stale list: %+v, %v", page, err)
	}
	if _, err := n.Audit(short, api.AuditFilter{Shard: -1}); realtime.Code(err) != "no_leader" || !strings.Contains(problem.From(err).Hint, "consistency=stale") {
		t.Errorf("records without a quorum: %v", err)
	}
	if p, err := n.Audit(stale, api.AuditFilter{Shard: -1, Verb: "submit"}); err != nil || len(p.Records) != 1 {
		t.Errorf("stale records: %+v, %v", p.Records, err)
	}
	if _, err := realtime.CoreOf(n).Members.DropHere(short, 1); realtime.Code(err) != "no_leader" { // its placement data may be outdated
		t.Errorf("dropping a replica without a quorum: %v", err)
	}
	if _, err := n.Agents(stale, api.AgentFilter{State: "bogus"}); realtime.Code(err) != "unknown_state" || !strings.Contains(problem.From(err).Hint, api.AgentDraining) {
		t.Errorf("unknown agent state: %v", err)
	}
	agents, err := n.Agents(stale, api.AgentFilter{})
	if err != nil || agents.Count != 1 {
		t.Fatalf("stale agents: %+v, %v", agents, err)
	}
}
