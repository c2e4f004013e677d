//go:build e2e

package chaos

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// TestTasksStartOnceAcrossFailover kills a shard leader while agents on other nodes run tasks. The
// agents keep their tasks, and each task starts exactly once.
func TestTasksStartOnceAcrossFailover(t *testing.T) {
	t.Parallel()
	const tasks = 400
	c := startThreeNodes(t)
	victim := leaderOf(t, c, 1)
	ctx, stop := context.WithCancel(t.Context())
	var mu sync.Mutex
	started := map[string]int{}
	reached := make(chan struct{}) // closed when a quarter of the tasks have started
	handler := func(_ context.Context, task *client.Task) (any, error) {
		mu.Lock()
		if started[task.TaskID]++; len(started) == tasks/4 && started[task.TaskID] == 1 {
			close(reached)
		}
		mu.Unlock()
		time.Sleep(20 * time.Millisecond) // simulate work
		return "done", nil
	}
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	var submitter *client.Client
	for i, n := range c.Nodes() {
		if n == victim {
			continue
		}
		cl := dialTo(t, n)
		submitter = cl
		agent := api.Manifest{AgentID: fmt.Sprint("w", i), Capabilities: []api.Capability{{Action: "do", Target: "it"}}}
		work.Go(func() {
			defer cl.Close()
			_ = cl.WorkWith(ctx, client.WorkConfig{Manifest: agent, Handler: handler, Concurrency: 4, Credit: 24}) // returns when ctx is done
		})
	}
	specs := make([]api.TaskSpec, tasks)
	for i := range specs {
		specs[i] = api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: fmt.Sprint("b", i), LeaseSeconds: 60}
	}
	vs, err := submitter.SubmitBatch(ctx, specs)
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-reached:
	case <-time.After(eventWait):
		t.Fatal("the agents started too few tasks")
	}
	victim.Kill()
	for _, v := range vs {
		task, err := submitter.Task(ctx, v.TaskID, time.Minute)
		mu.Lock()
		n := started[v.TaskID]
		mu.Unlock()
		if err != nil || task.State != "completed" || n != 1 || task.Attempts != 1 {
			t.Errorf("%s: %s, started %d times, %d attempts: %v", v.TaskID, task.State, n, task.Attempts, err)
		}
	}
}

// TestWorkersKeepLeasesWhenTheirNodeDies kills an agent's node. The agent resumes on another
// node, and its running tasks are neither reassigned nor lost.
func TestWorkersKeepLeasesWhenTheirNodeDies(t *testing.T) {
	t.Parallel()
	const tasks, lease = 20, 20 * time.Second
	c := startThreeNodes(t)
	victim, other := c.Nodes()[0], c.Nodes()[1]
	ctx, stop := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	started, released := make(chan string, 10*tasks), make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()            // otherwise the agent blocks on its handlers
	agent := dialTo(t, victim) // it discovers the other nodes through this one
	work.Go(func() {
		defer agent.Close()
		_ = agent.WorkWith(ctx, client.WorkConfig{Manifest: api.Manifest{AgentID: "w", Capabilities: []api.Capability{{Action: "do", Target: "it"}}},
			Concurrency: tasks, Handler: func(ctx context.Context, task *client.Task) (any, error) {
				started <- task.TaskID
				select {
				case <-released:
					return "done", nil
				case <-ctx.Done():
					return nil, context.Cause(ctx)
				}
			}}) // returns when ctx is done
	})
	cl := dialTo(t, other)
	defer cl.Close()
	specs := make([]api.TaskSpec, tasks)
	for i := range specs {
		specs[i] = api.TaskSpec{Action: "do", Target: "it", IdempotencyKey: fmt.Sprint("k", i), LeaseSeconds: lease.Seconds()}
	}
	vs, err := cl.SubmitBatch(ctx, specs)
	if err != nil {
		t.Fatal(err)
	}
	for range tasks {
		select {
		case <-started:
		case <-time.After(eventWait):
			t.Fatal("the agent started too few tasks")
		}
	}
	victim.Kill()
	killed := time.Now()
	wait, cancel := context.WithTimeout(ctx, eventWait)
	defer cancel()
	for _, v := range vs {
		for { // until the lease is renewed through another node
			x, err := cl.Task(wait, v.TaskID, 0)
			if err == nil && x.LeaseExpires != nil && x.LeaseExpires.After(killed.Add(lease)) {
				break
			}
			if err != nil { // the task may appear ready until the agent reclaims it from the new leader
				t.Fatalf("%s is %s and not renewed: %v", v.TaskID, x.State, err)
			}
			pause(wait, pollInterval)
		}
	}
	release()
	for _, v := range vs {
		if x, err := cl.Task(ctx, v.TaskID, time.Minute); err != nil || x.State != "completed" || x.Attempts != 1 {
			t.Errorf("%s: %s, %d attempts: %v", v.TaskID, x.State, x.Attempts, err)
		}
	}
	if n := len(started); n > 0 {
		t.Errorf("%d tasks were started again", n)
	}
}

func dialTo(t *testing.T, n *proc.Node) *client.Client {
	t.Helper()
	cl, err := client.New(client.Config{URLs: []string{n.URL()}, Patience: eventWait})
	if err != nil {
		t.Fatal(err)
	}
	return cl
}
