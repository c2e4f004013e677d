//go:build integration

package clustertest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A best_effort task is never retried, but its idempotency key still applies.
func TestBestEffort(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[1].MustRegister("a", "x:y")
		spec := api.TaskSpec{Action: "x", Target: "y", Guarantee: "atp-1", LeaseSeconds: 0.2}
		id := c.Nodes[0].MustSubmit(spec)
		if l := c.Nodes[1].MustLease("a"); l.TaskID != id || l.Guarantee != "best_effort" {
			t.Fatalf("%+v", l)
		}
		x, err := c.Nodes[2].Task(t.Context(), id, 60*time.Second)
		if err != nil || x.State != "failed" || x.Attempts != 1 || x.LastError != "lease_expired" {
			t.Fatalf("%v %+v", err, x)
		}
		spec.IdempotencyKey = "k"
		if first, again := c.Nodes[0].MustSubmit(spec), c.Nodes[1].MustSubmit(spec); first != again {
			t.Fatalf("%s and %s have one key", first, again)
		}
	})
}

// Delays end, deadlines expire, and a cancellation reaches the connected holder.
func TestDelayDeadlineCancel(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[2].MustRegister("a", "x:*")
		doomed := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "other", Target: "y", Deadline: new(time.Now().Add(time.Second))})
		soon := time.Now().Add(time.Second)
		delayed := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "x", Target: "delayed", NotBefore: &soon})
		if w, err := c.Nodes[1].Why(t.Context(), delayed); err != nil || !strings.HasPrefix(w.Summary, "waits until") && time.Now().Before(soon) {
			t.Fatal(err, w)
		}
		l := c.Nodes[2].MustLease("a")
		if l.TaskID != delayed || time.Now().Before(soon.Truncate(time.Millisecond)) {
			t.Fatalf("leased %s %v before it was due", l.TaskID, time.Until(soon))
		}
		if x, err := c.Nodes[1].Task(t.Context(), doomed, 60*time.Second); err != nil || x.State != "timed_out" {
			t.Fatal(err, x)
		}
		events := make(chan api.SessionEvent, 8)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() {
			ended <- c.Nodes[2].Session(ctx, "a", []api.Held{{TaskID: l.TaskID, Epoch: l.Epoch}}, func(ev api.SessionEvent) error { events <- ev; return nil })
		}()
		if ev := <-events; ev.Type != "hello" {
			t.Fatal(ev)
		}
		if _, err := c.Nodes[0].Cancel(t.Context(), delayed, "test", "enough"); err != nil {
			t.Fatal(err)
		}
		if ev := <-events; ev.Type != "revoked" || ev.TaskID != delayed || ev.Reason != "cancelled" {
			t.Fatal(ev)
		}
		if v := c.Nodes[2].MustSettle("a", l, "complete"); v.Error == nil {
			t.Fatalf("a cancelled task was completed: %+v", v)
		}
		if _, err := c.Nodes[0].Cancel(t.Context(), doomed, "test", ""); nodetest.Code(err) != "bad_state" {
			t.Fatal(err)
		}
		stop()
		<-ended
	})
}

// Each task starts exactly once while leadership moves repeatedly. A new leader leases no older
// task until every node has reported its agents' leases.
func TestTasksStartOnceWhileLeadersMove(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		const tasks, moves = 600, 6
		b := newStartCounter(tasks)
		for i := range c.Nodes {
			c.StartWorker(c.ClientOf(c.Nodes[i]), client.WorkConfig{Manifest: nodetest.Manifest(fmt.Sprint("w", i), 0, "do:it"), Handler: b.handle, Concurrency: 4, Credit: 24})
		}
		ids := c.Nodes[0].MustSubmitMany(tasks, api.TaskSpec{Action: "do", Target: "it", LeaseSeconds: 60})
		for i := range moves {
			b.await(t, tasks*(i+1)/(moves+2)) // so that leadership moves while tasks are held
			c.MoveLeaders(uint32(1 + i%2))
		}
		b.await(t, tasks)
		for _, id := range ids {
			var task api.Task
			c.Eventually("the task to complete", func() (err error) {
				if task, err = c.Nodes[0].Task(t.Context(), id, time.Second); err == nil && task.State != "completed" {
					err = errors.New(task.State)
				}
				return err
			})
			if n := b.times(id); n != 1 || task.Attempts != 1 {
				t.Errorf("%s: started %d times, %d attempts", id, n, task.Attempts)
			}
		}
		c.VerifyLedgers()
	})
}

// startCounter counts how often each task was started.
type startCounter struct {
	mu    sync.Mutex
	count map[string]int
	more  *sync.Cond
}

func newStartCounter(tasks int) *startCounter {
	b := &startCounter{count: make(map[string]int, tasks)}
	b.more = sync.NewCond(&b.mu)
	return b
}

func (b *startCounter) handle(_ context.Context, task *client.Task) (any, error) {
	b.mu.Lock()
	b.count[task.TaskID]++
	b.more.Broadcast()
	b.mu.Unlock()
	time.Sleep(10 * time.Millisecond) // simulated work
	return "done", nil
}

// await waits until the given number of distinct tasks have started.
func (b *startCounter) await(t *testing.T, tasks int) {
	t.Helper()
	late := time.AfterFunc(90*time.Second, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.count = nil
		b.more.Broadcast()
	})
	defer late.Stop()
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.count != nil && len(b.count) < tasks {
		b.more.Wait()
	}
	if b.count == nil {
		b.count = map[string]int{}
		t.Fatalf("fewer than %d tasks started", tasks)
	}
}

func (b *startCounter) times(id string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.count[id]
}

// A stopping node does not wait for tasks. It says so, because a caller would repeat the request at
// once after an empty response.
func TestStoppingNodeRejectsLeaseRequests(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Leader(1)
		n.MustRegister("a", "x:y")
		if got, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a"}); err != nil || len(got.Tasks) != 0 {
			t.Fatalf("before the stop: %+v, %v", got, err)
		}
		c.Partition(n) // the leadership transfer now takes until its timeout
		var stop sync.WaitGroup
		defer stop.Wait()
		stop.Go(n.Stop)
		c.Advance(100 * time.Millisecond)
		if _, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", WaitSeconds: 30}); nodetest.Code(err) != "draining" {
			t.Errorf("during the stop: %v, want draining", err)
		}
	})
}

func TestSessionNamesAnEarlierCancellation(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("a", "x:*")
		n.MustSubmit(api.TaskSpec{Action: "x", Target: "y"})
		l := n.MustLease("a")
		if _, err := n.Cancel(t.Context(), l.TaskID, "test", "enough"); err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		var last api.SessionEvent
		err := n.Session(ctx, "a", []api.Held{{TaskID: l.TaskID, Epoch: l.Epoch}}, func(ev api.SessionEvent) error {
			last = ev
			return nil
		})
		if err != nil || last.Type != "revoked" || last.Reason != "cancelled" {
			t.Errorf("got %+v, %v; want a revocation with the reason cancelled", last, err)
		}
	})
}
