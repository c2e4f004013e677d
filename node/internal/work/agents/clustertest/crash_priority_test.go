//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// startSuspects starts a worker with some tasks, kills it the given number of times, and returns when its next process
// runs one of them. It counts the handler's calls, because a task is also assigned while its lease is being refused.
func startSuspects(c *nodetest.Cluster, w crashingWorker, tasks, crashes int) (ids []string) {
	ids = c.Nodes[0].MustSubmitMany(tasks, api.TaskSpec{Action: "run", Target: "good"})
	w.starts = new(atomic.Int32)
	kill := w.supervise(c)
	for attempt := range crashes + 1 {
		want := min((attempt+1)*tasks, crashes*tasks+1)
		c.Eventually(fmt.Sprint("attempt ", attempt+1), func() error {
			if got := int(w.starts.Load()); got < want {
				return fmt.Errorf("%d attempts have started, want %d", got, want)
			}
			return nil
		})
		if attempt < crashes {
			kill <- struct{}{}
		}
	}
	return ids
}

func TestHigherPriorityStartsBesideATaskThatRunsAlone(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for name, sdk := range map[string]bool{"stream": false, "SDK": true} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 4, Latency: time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
				suspects := startSuspects(c, crashingWorker{id: "w", newIDs: true, sdk: sdk, slots: 16, takes: 2 * time.Minute}, 4, 3)
				equal := c.Submit(api.TaskSpec{Action: "run", Target: "good"})
				for i := range 8 { // on local and remote shards
					id := c.Submit(api.TaskSpec{Action: "run", Target: "good", Priority: []string{"high", "critical"}[i%2]})
					c.Advance(time.Second)
					if x := c.Task(id); x.State == "ready" {
						t.Fatalf("task %d of priority %s is still ready after a second, want it started", i, x.Priority)
					}
				}
				if x := c.Task(equal); x.State != "ready" {
					t.Errorf("the task of equal priority is %s, want ready", x.State)
				}
				c.Advance(10 * time.Minute)
				for _, id := range suspects {
					c.AwaitState(id, "completed")
				}
			})
		})
	}
}

// expireLeases makes tasks of run:good lose the agent "a" the given number of times.
func expireLeases(c *nodetest.Cluster, crashes int, priorities ...string) (ids []string) {
	c.Register("a", "run:good")
	for _, priority := range priorities {
		ids = append(ids, c.Submit(api.TaskSpec{Action: "run", Target: "good", Priority: priority, LeaseSeconds: 20}))
	}
	for range crashes {
		for range ids {
			c.Lease("a")
		}
		c.Advance(40 * time.Second)
	}
	return ids
}

// leaseOneSuspect asks for all queued tasks, so that the agent's node admits one and remembers the others.
func leaseOneSuspect(t *testing.T, c *nodetest.Cluster) api.Lease {
	t.Helper()
	var leases []api.Lease
	for range 2 {
		got, err := c.Admin.Lease(t.Context(), api.LeaseRequest{AgentID: "a", Max: 8, WaitSeconds: 0.3})
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, got.Tasks...)
	}
	if len(leases) != 1 {
		t.Fatalf("got %d leases, want 1", len(leases))
	}
	return leases[0]
}

func TestSuspectYieldsAFreeSlotButDoesNotStarve(t *testing.T) {
	for name, crashes := range map[string]int{"apart": 2, "alone": 3} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
				expireLeases(c, crashes, "normal", "normal")
				held := leaseOneSuspect(t, c)
				c.Nodes[0].MustSubmitMany(40, api.TaskSpec{Action: "run", Target: "good", Priority: "critical"})
				ahead := 0
				for ; ; ahead++ {
					c.Settle("a", held, api.Settlement{Verdict: "complete"})
					if held = c.Lease("a"); held.Priority != "critical" {
						break
					}
				}
				if ahead != 15 {
					t.Errorf("%d critical tasks went ahead of the suspect, want 15", ahead)
				}
			})
		})
	}
}

func TestWhyExplainsAWaitForIsolation(t *testing.T) {
	expect := func(t *testing.T, c *nodetest.Cluster, id, want string) {
		t.Helper()
		if why, err := c.Admin.Why(t.Context(), id); err != nil || !strings.Contains(why.Summary, want) {
			t.Errorf("got the summary %q (%v), want %q in it", why.Summary, err, want)
		}
	}
	for want, crashes := range map[string]int{"must start apart": 2, "must run alone": 3} {
		t.Run(want, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
				ids := expireLeases(c, crashes, "normal", "normal")
				held := leaseOneSuspect(t, c)
				for _, id := range ids {
					if id != held.TaskID {
						expect(t, c, id, want)
					}
				}
				if crashes == 3 {
					for _, id := range c.Nodes[0].MustSubmitMany(4, api.TaskSpec{Action: "run", Target: "good"}) {
						expect(t, c, id, "a is reserved for task "+held.TaskID)
					}
				}
			})
		})
	}
}
