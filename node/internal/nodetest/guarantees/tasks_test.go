package guarantees_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/problem"
)

// A task is submitted on one node, leased by a waiting agent on another and settled on the third,
// while its submitter waits for the result.
func TestLifecycleAcrossNodes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[1].MustRegister("a", "vet:*")
		waiting := func() <-chan api.Lease {
			got := make(chan api.Lease, 1)
			go func() {
				defer close(got)
				ls, err := c.Nodes[1].Lease(t.Context(), api.LeaseRequest{AgentID: "a", WaitSeconds: 60})
				if err == nil && len(ls.Tasks) == 1 {
					got <- ls.Tasks[0]
				}
			}()
			return got
		}
		got := waiting()
		for i := range 6 { // covers both shards, so that some tasks have a remote leader
			id := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "vet", Target: "go", Input: []byte(`{"x":1}`), IdempotencyKey: fmt.Sprint(i)})
			l, ok := <-got
			if !ok {
				t.Fatal("the waiting agent got nothing")
			}
			if l.TaskID != id || string(l.Input) != `{"x":1}` || l.Attempt != 1 || l.Epoch == 0 {
				t.Fatalf("lease %+v of task %s", l, id)
			}
			if st := c.Nodes[2].MustTask(id); st.State != "assigned" || st.AgentID != "a" {
				t.Fatalf("state %s, agent %s", st.State, st.AgentID)
			}
			if _, err := c.Nodes[2].Start(t.Context(), id, api.Claim{AgentID: "a", Epoch: l.Epoch}); err != nil {
				t.Fatal(err)
			}
			if st := c.Nodes[0].MustTask(id); st.State != "running" {
				t.Fatalf("state %s", st.State)
			}
			ended := make(chan api.Task, 1)
			go func() {
				x, _ := c.Nodes[0].Task(t.Context(), id, 60*time.Second)
				ended <- x
			}()
			if v := c.Nodes[2].MustSettle("a", l, "complete"); v.Error != nil || v.State != "completed" {
				t.Fatalf("settle %+v", v)
			}
			if v := c.Nodes[1].MustSettle("a", l, "complete"); v.Error != nil || !v.Replayed {
				t.Fatalf("settled again: %+v", v)
			}
			if x := <-ended; x.State != "completed" || string(x.Result) != `"r"` || x.Attempts != 1 {
				t.Fatalf("waited for %+v", x)
			}
			got = waiting()
		}
		c.Nodes[0].MustSubmit(api.TaskSpec{Action: "vet", Target: "go"})
		<-got
		c.VerifyLedgers()
	})
}

// Concurrent submissions of one key on all nodes create one task. A different request with that key
// is rejected.
func TestIdempotencyIsFleetWide(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		terms := c.Terms()
		var wg sync.WaitGroup
		var mu sync.Mutex
		ids, fresh := map[string]int{}, 0
		for i := range 300 {
			wg.Go(func() {
				vs, err := c.Nodes[i%3].Submit(t.Context(), []api.TaskSpec{{Action: "a", Target: "b", IdempotencyKey: "one"}}, "test")
				mu.Lock()
				defer mu.Unlock()
				if err != nil || vs[0].Error != nil {
					t.Error(err, vs)
					return
				}
				ids[vs[0].TaskID]++
				if !vs[0].Replayed {
					fresh++
				}
			})
		}
		wg.Wait()
		if len(ids) != 1 || fresh > 1 || fresh == 0 && c.Terms() == terms { // a leader change may lose the first response
			t.Fatalf("%d tasks, %d first submissions", len(ids), fresh)
		}
		vs, err := c.Nodes[1].Submit(t.Context(), []api.TaskSpec{{Action: "a", Target: "other", IdempotencyKey: "one"}}, "test")
		if err != nil || vs[0].Error == nil || vs[0].Error.Code != "idempotency_key_reused" || vs[0].Error.Status != 422 {
			t.Fatalf("%v %+v", err, vs)
		}
	})
}

// If the leader's response is lost, a read returns a retryable error and a write returns an unknown
// outcome.
func TestLostLeaderResponse(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		id := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "nobody", Target: "x"})
		lead, n := c.Leader(1), c.Follower(1)
		c.Eventually("the leader is known", func() error { _, err := n.Task(t.Context(), id, 0); return err })
		c.CutOneWay(lead.Host, n.Host)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		read := make(chan error, 1)
		go func() {
			_, err := n.Task(ctx, id, 0)
			read <- err
		}()
		_, changed := n.Cancel(ctx, id, "it may go", "ann")
		if got := nodetest.Code(<-read); got != "no_leader" {
			t.Errorf("a read: %s", got)
		}
		if got := nodetest.Code(changed); got != "outcome_unknown" {
			t.Errorf("a change: %s", got)
		}
		c.Heal()
		c.Eventually("it is read again", func() error { _, err := n.Task(t.Context(), id, 0); return err })
	})
}

// A chain of dependencies runs in order across shards.
func TestDependenciesAcrossShards(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("w", "step:x")
		var ids []string
		for i := range 6 {
			spec := api.TaskSpec{Action: "step", Target: "x", IdempotencyKey: fmt.Sprint("s", i)}
			if i > 0 {
				spec.After = ids[i-1:]
			}
			ids = append(ids, c.Nodes[i%3].MustSubmit(spec))
		}
		for i := range ids {
			l := c.Nodes[i%3].MustLease("w")
			if l.TaskID != ids[i] {
				t.Fatalf("step %d: got %s, want %s", i, l.TaskID, ids[i])
			}
			c.Nodes[0].MustSettle("w", l, "complete")
		}
		// A failure propagates down the chain.
		retries := 0
		first := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "step", Target: "x", IdempotencyKey: "f0", RetryPolicy: &api.RetryPolicy{MaxRetries: &retries}})
		second := c.Nodes[1].MustSubmit(api.TaskSpec{Action: "none", Target: "x", IdempotencyKey: "f1", After: []string{first}})
		third := c.Nodes[2].MustSubmit(api.TaskSpec{Action: "none", Target: "x", IdempotencyKey: "f2", After: []string{second}, OnDependencyFailure: "skip"})
		c.Nodes[0].MustSettle("w", c.Nodes[0].MustLease("w"), "fail")
		c.AwaitState(second, "failed")
		c.AwaitState(third, "cancelled")
	})
}

// After a lease expires, the next holder gets the last checkpoint.
func TestCheckpointGoesToTheNextHolder(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[0].MustRegister("w1", "step:x")
		c.Nodes[0].MustSubmit(api.TaskSpec{Action: "step", Target: "x", LeaseSeconds: 0.5, RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 0.01}})
		l := c.Nodes[0].MustLease("w1")
		if _, err := c.Nodes[1].Save(t.Context(), l.TaskID, api.SaveRequest{AgentID: "w1", Epoch: l.Epoch, State: []byte(`{"at":7}`)}, false); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Nodes[1].Save(t.Context(), l.TaskID, api.SaveRequest{AgentID: "w2", Epoch: l.Epoch, State: []byte(`{}`)}, false); err == nil {
			t.Error("another agent's checkpoint was accepted")
		}
		next := c.Nodes[2].MustLease("w1")
		if next.Checkpoint == nil || string(next.Checkpoint.State) != `{"at":7}` || next.Checkpoint.Version != 1 || next.Epoch <= l.Epoch {
			t.Fatalf("%+v", next)
		}
		if _, err := c.Nodes[1].Save(t.Context(), l.TaskID, api.SaveRequest{AgentID: "w1", Epoch: l.Epoch, State: []byte(`{}`)}, false); problem.FromOrNil(err) == nil || problem.From(err).Code != "stale_lease" {
			t.Errorf("with a stale epoch: %v", err)
		}
	})
}
