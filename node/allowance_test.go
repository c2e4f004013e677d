package node

import (
	"sync"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// limited counts the tasks that an agent holds, from the lease response to the settle request.
type limited struct {
	t    *testing.T
	most map[string]int
	mu   struct {
		sync.Mutex
		held map[string]int
		high map[string]int
		done int
	}
}

func (l *limited) keys(x api.Lease) []string {
	keys := []string{"all", x.Action + ":*"}
	if x.Target == "prod" {
		keys = append(keys, x.Action+":prod")
	}
	return keys
}

func (l *limited) count(x api.Lease, by int) {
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
	t.Parallel()
	c := startCluster(t, 3, nil)
	const tasks, callers = 240, 9
	m := manifest("a", 5, "vet:*", "deploy:*", "deploy:prod")
	for i, most := range []int{0, 3, 1} {
		m.Capabilities[i].MaxConcurrent = most
	}
	if _, err := c.nodes[0].Register(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	specs := make([]api.TaskSpec, tasks)
	for i := range specs {
		specs[i] = api.TaskSpec{Action: []string{"vet", "deploy", "deploy"}[i%3], Target: []string{"x", "y", "prod"}[i%3]}
	}
	if _, err := c.nodes[1].Submit(t.Context(), specs, "test"); err != nil {
		t.Fatal(err)
	}
	l := &limited{t: t, most: map[string]int{"all": 5, "deploy:*": 3, "deploy:prod": 1}}
	l.mu.held, l.mu.high = map[string]int{}, map[string]int{}
	finished := make(chan struct{})
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() { l.call(c.nodes[i%3], 1+i%4, tasks, finished) })
	}
	wg.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	t.Logf("held at once, at most: %v", l.mu.high)
	if l.mu.done != tasks || l.mu.high["deploy:prod"] != 1 {
		t.Errorf("%d of %d done", l.mu.done, tasks)
	}
}

func (l *limited) call(n *Node, most, tasks int, finished chan struct{}) {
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
