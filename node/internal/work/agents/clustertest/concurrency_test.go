//go:build integration

package clustertest_test

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/sched"
)

// max_concurrent_tasks is enforced, and settling a task frees capacity immediately.
func TestAgentLimit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		if _, err := n.Register(t.Context(), api.Manifest{AgentID: "a", MaxTasks: 2, Capabilities: []api.Capability{{Action: "x", Target: "y"}}}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			n.MustSubmit(api.TaskSpec{Action: "x", Target: "y"})
		}
		ls, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", Max: 10, WaitSeconds: 1})
		if err != nil || len(ls.Tasks) == 0 || len(ls.Tasks) > 2 {
			t.Fatalf("%v: %d leases", err, len(ls.Tasks))
		}
		for len(ls.Tasks) < 2 {
			ls.Tasks = append(ls.Tasks, n.MustLease("a"))
		}
		next := make(chan api.Leases, 1)
		go func() {
			l, _ := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", Max: 10, WaitSeconds: 60})
			next <- l
		}()
		n.MustSettle("a", ls.Tasks[0], "complete")
		if l := <-next; len(l.Tasks) != 1 {
			t.Fatalf("%d leases after one was settled", len(l.Tasks))
		}
	})
}

// heldTaskCounter counts the tasks that an agent holds, from the lease response to the settle request.
type heldTaskCounter struct {
	t    *testing.T
	most map[string]int
	mu   struct {
		sync.Mutex
		held map[string]int
		high map[string]int
		done int
	}
}

func (l *heldTaskCounter) keys(x api.Lease) []string {
	keys := []string{"all", x.Action + ":*"}
	if x.Target == "prod" {
		keys = append(keys, x.Action+":prod")
	}
	return keys
}

func (l *heldTaskCounter) count(x api.Lease, by int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.keys(x) {
		l.mu.held[k] += by
		if n := l.mu.held[k]; n > l.mu.high[k] {
			if l.mu.high[k] = n; l.most[k] > 0 && n > l.most[k] {
				l.t.Errorf("%d of %s held at once, the limit is %d", n, k, l.most[k])
			}
		}
	}
}

// An agent that leases concurrently through three nodes never exceeds its total limit, the limit of
// a capability, or the limits of two overlapping capabilities. All tasks complete.
func TestConcurrencyLimitAcrossNodes(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		const tasks, callers = 240, 9
		m := nodetest.Manifest("a", 5, "vet:*", "deploy:*", "deploy:prod")
		for i, most := range []int{0, 3, 1} {
			m.Capabilities[i].MaxConcurrent = most
		}
		if _, err := c.Nodes[0].Register(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		specs := make([]api.TaskSpec, tasks)
		for i := range specs {
			specs[i] = api.TaskSpec{Action: []string{"vet", "deploy", "deploy"}[i%3], Target: []string{"x", "y", "prod"}[i%3]}
		}
		if _, err := c.Nodes[1].Submit(t.Context(), specs, "test"); err != nil {
			t.Fatal(err)
		}
		l := &heldTaskCounter{t: t, most: map[string]int{"all": 5, "deploy:*": 3, "deploy:prod": 1}}
		l.mu.held, l.mu.high = map[string]int{}, map[string]int{}
		finished := make(chan struct{})
		var wg sync.WaitGroup
		for i := range callers {
			wg.Go(func() { l.call(c.Nodes[i%3], 1+i%4, tasks, finished) })
		}
		wg.Wait()
		l.mu.Lock()
		defer l.mu.Unlock()
		t.Logf("held at once, at most: %v", l.mu.high)
		if l.mu.done != tasks || l.mu.high["deploy:prod"] != 1 {
			t.Errorf("%d of %d done", l.mu.done, tasks)
		}
	})
}

func (l *heldTaskCounter) call(n *nodetest.Node, most, tasks int, finished chan struct{}) {
	for {
		select {
		case <-finished:
			return
		default:
		}
		ls, err := n.Lease(l.t.Context(), api.LeaseRequest{AgentID: "a", Max: most, WaitSeconds: 0.3})
		if err != nil {
			l.t.Error(err)
			return
		}
		for _, x := range ls.Tasks {
			l.count(x, 1)
		}
		for _, x := range ls.Tasks {
			l.count(x, -1)
			vs, err := n.Settle(l.t.Context(), "a", []api.Settlement{{TaskID: x.TaskID, Epoch: x.Epoch, Verdict: "complete"}})
			if err != nil || vs[0].Error != nil {
				l.t.Error(err, vs)
				return
			}
			l.mu.Lock()
			if l.mu.done++; l.mu.done == tasks {
				close(finished)
			}
			l.mu.Unlock()
		}
	}
}

// Two fleets are served by their weights, even if one has flooded the queue first.
func TestFleetsShare(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Config: func(cfg *node.Config) { cfg.FleetWeights = map[string]int{"flood": 3} }}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("a", "vet:go")
		submit := func(fleet string, count int) {
			specs := make([]api.TaskSpec, count)
			for i := range specs {
				specs[i] = api.TaskSpec{FleetID: fleet, Action: "vet", Target: "go"}
			}
			if _, err := n.Submit(t.Context(), specs, "test"); err != nil {
				t.Fatal(err)
			}
		}
		const few = 60
		for range 3 {
			submit("flood", 900)
		}
		submit("few", few)
		served := map[string]int{}
		for served["few"] < few {
			ls, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "a", Max: 16, WaitSeconds: 60})
			if err != nil || len(ls.Tasks) == 0 {
				t.Fatal(err, served)
			}
			list := make([]api.Settlement, len(ls.Tasks))
			for i, l := range ls.Tasks {
				served[l.FleetID]++
				list[i] = api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: "complete"}
			}
			if _, err := n.Settle(t.Context(), "a", list); err != nil {
				t.Fatal(err)
			}
		}
		share := few / float64(served["few"]+served["flood"])
		t.Logf("the second fleet's share is %.2f, want 0.25", share)
		if math.Abs(share-.25) > .06 {
			t.Errorf("served %v, due 3:1", served)
		}
	})
}

// A task that exceeds the limit of queue classes waits in its lease table without blocking others.
func TestClassesOverflow(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("a", "vet:go", "new:go")

		first := n.MustSubmit(api.TaskSpec{Action: "vet", Target: "go"})
		for i := range sched.MaxClasses {
			if _, err := n.Router().Sched.ClassOf("", fmt.Sprint("fill:", i)); err != nil {
				break
			}
		}
		other := n.MustSubmit(api.TaskSpec{Action: "new", Target: "go"})
		c.Eventually("the task to wait for a queue class", func() error {
			w, err := n.Why(t.Context(), other)
			if err == nil && !strings.Contains(w.Summary, "its class had no queue") {
				err = errors.New(w.Summary)
			}
			return err
		})
		if l := n.MustLease("a"); l.TaskID != first {
			t.Errorf("leased %s", l.TaskID)
		}
	})
}
