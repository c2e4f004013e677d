package node

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/work/lease"
)

// A retry goes to another capable agent, even if that agent is always busy and the one that failed
// is idle.
func TestRetryPrefersAnotherAgent(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	one := 1
	spec := api.TaskSpec{Action: "do", Target: "it", RetryPolicy: &api.RetryPolicy{MaxRetries: &one, InitialDelaySeconds: 0.01}}
	working(t, clientOf(t, c.nodes[0]), client.WorkConfig{Manifest: manifest("failing", 0, "do:it"), Handler: func(_ context.Context, task *client.Task) (any, error) {
		if string(task.Input) == `"hard"` {
			return nil, errors.New("not mine")
		}
		return "failing", nil // successes keep it from backing off
	}})
	working(t, clientOf(t, c.nodes[1]), client.WorkConfig{Manifest: manifest("good", 0, "do:*"), Handler: func(context.Context, *client.Task) (any, error) {
		time.Sleep(20 * time.Millisecond) // simulated work
		return "good", nil
	}})
	c.eventually("one is known to work", func() error {
		c.submit(c.nodes[2], api.TaskSpec{Action: "do", Target: "else"})
		for _, n := range c.nodes {
			r := n.core.Load().agents.Rater
			r.Refresh()
			if k := r.Current.Load(); k == nil || k.Card("failing") == nil || k.Card("good") == nil || !k.Card("good").Works {
				return errors.New(n.NodeID())
			}
		}
		return nil
	})
	for round := 0; ; round++ { // a retry stops waiting for an agent that completes nothing for long, which load can cause
		var ids []string
		for i := range 20 {
			spec.IdempotencyKey, spec.Input = fmt.Sprint(round, "-", i), []byte(`"hard"`)
			if i%2 == 0 {
				spec.Input = []byte(`"easy"`)
			}
			ids = append(ids, c.submit(c.nodes[2], spec))
		}
		lost := 0
		for _, id := range ids {
			if x, err := c.nodes[2].Task(t.Context(), id, 60*time.Second); err != nil || x.State != "completed" {
				lost++
			}
		}
		if lost == 0 {
			return
		}
		if round == 5 {
			t.Fatalf("%d of %d tasks were given to who had failed them", lost, len(ids))
		}
	}
}

// If no other agent is capable, the one that failed gets the retry as soon as it is due.
func TestRetryWithOneAgent(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, single)
	n := c.nodes[0]
	c.register(n, "only", "do:it")
	c.register(n, "unable", "fly:kite")
	c.submit(n, api.TaskSpec{Action: "do", Target: "it", RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.05}})
	for attempt := 1; attempt <= 4; attempt++ {
		began := time.Now()
		l := c.lease(n, "only", 10)
		if l.Attempt != attempt {
			t.Fatalf("attempt %d, want %d", l.Attempt, attempt)
		}
		if took := time.Since(began); took.Milliseconds() >= lease.MaxRetryWait {
			t.Errorf("attempt %d came after %v", attempt, took)
		}
		c.settle(n, "only", l, "fail")
	}
}
