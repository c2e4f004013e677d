//go:build integration

package clustertest_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// On any node, an equivalent request with the same idempotency key returns the same task.
func TestResubmissionComparesRequests(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		in := func(d time.Duration) *time.Time { at := time.Now().Add(d); return &at }
		for _, x := range []struct {
			name, differs string
			first, again  api.TaskSpec
		}{
			{"another order", "", api.TaskSpec{Input: []byte(`{"a":1,"b":{"c":2,"d":3}}`)}, api.TaskSpec{Input: []byte(`{"b":{"d":3,"c":2.0},"a":1}`)}},
			{"another value", "input", api.TaskSpec{Input: []byte(`{"a":1}`)}, api.TaskSpec{Input: []byte(`{"a":2}`)}},
			{"the same delay", "", api.TaskSpec{NotBefore: in(10 * time.Minute)}, api.TaskSpec{NotBefore: in(10*time.Minute + 5*time.Second)}},
			{"another delay", "not_before", api.TaskSpec{NotBefore: in(10 * time.Minute)}, api.TaskSpec{NotBefore: in(20 * time.Minute)}},
			{"no delay", "not_before", api.TaskSpec{NotBefore: in(10 * time.Second)}, api.TaskSpec{}},
			{"the same deadline", "", api.TaskSpec{Deadline: in(time.Hour)}, api.TaskSpec{Deadline: in(time.Hour + 5*time.Second)}},
			{"another deadline", "deadline", api.TaskSpec{Deadline: in(time.Hour)}, api.TaskSpec{Deadline: in(2 * time.Hour)}},
			{"a compensation in another order", "", api.TaskSpec{Rollback: []byte(`{"action":"undo","target":"x"}`)}, api.TaskSpec{Rollback: []byte(`{"target":"x","action":"undo"}`)}},
			{"another compensation", "rollback", api.TaskSpec{Rollback: []byte(`{"action":"undo"}`)}, api.TaskSpec{Rollback: []byte(`{"action":"redo"}`)}},
			{"other words", "description", api.TaskSpec{Description: "to staging"}, api.TaskSpec{Description: "to production"}},
		} {
			for i, s := range []*api.TaskSpec{&x.first, &x.again} {
				s.Action, s.Target, s.IdempotencyKey = "vet", "go", x.name
				v, err := c.Nodes[i].Submit(t.Context(), []api.TaskSpec{*s, {Action: "vet", Target: "go"}}, "ann")
				switch {
				case err != nil || v[1].Error != nil:
					t.Fatal(err, v)
				case i == 0 && v[0].Error != nil, i == 1 && x.differs == "" && (v[0].Error != nil || !v[0].Replayed):
					t.Errorf("%s: %+v, %v", x.name, v[0], v[0].Error)
				case i == 1 && x.differs != "" && (v[0].Error == nil || v[0].Error.Code != "idempotency_key_reused" || !strings.Contains(v[0].Error.Detail, x.differs+" differs")):
					t.Errorf("%s: %+v, %v; want that %s differs", x.name, v[0], v[0].Error, x.differs)
				}
			}
		}
	})
}

// An idempotency key returns its task even after the request's deadline has passed.
func TestResubmissionAfterDeadline(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		s := api.TaskSpec{Action: "vet", Target: "go", IdempotencyKey: "k"}
		s.Deadline = new(time.Now().Add(time.Second))
		id := c.Nodes[0].MustSubmit(s)
		c.AwaitState(id, "timed_out")
		if again := c.Nodes[0].MustSubmit(s); again != id {
			t.Errorf("%s, and then %s", id, again)
		}
		s.IdempotencyKey = "another"
		if v, err := c.Nodes[0].Submit(t.Context(), []api.TaskSpec{s}, ""); err != nil || v[0].Error == nil || !strings.Contains(v[0].Error.Detail, "has passed") {
			t.Errorf("a new task: %+v, %v", v, err)
		}
	})
}

// A comparison that times out does not show that the requests differ.
func TestInterruptedComparisonIsNoReusedKey(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: 10 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		spec := api.TaskSpec{Action: "a", Target: "b", IdempotencyKey: "k", Input: []byte(`{"a":1,"b":2}`)}
		id := c.Submit(spec)
		spec.Input = []byte(`{"b":2,"a":1}`)
		for timeout := 5 * time.Millisecond; timeout < time.Second; timeout += 10 * time.Millisecond {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			v, err := c.Follower(1).Submit(ctx, []api.TaskSpec{spec}, "test")
			cancel()
			switch {
			case err != nil || v[0].Error != nil && v[0].Error.Retry == api.RetryNo:
				t.Fatalf("with a timeout of %v: %+v, %v", timeout, v, err)
			case v[0].Error == nil && v[0].TaskID == id:
				return
			}
		}
		t.Error("the request was never replayed")
	})
}
