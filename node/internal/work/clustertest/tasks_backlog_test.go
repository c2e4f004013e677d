//go:build integration

package clustertest_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestBacklogOnDiskSurvivesFailover(t *testing.T) {
	caches := func(c *node.Config) { c.TaskCacheBytes = map[string]int64{"n1": 1, "n2": 32 << 10}[c.NodeID] }
	nodetest.Run(t, nodetest.Options{Nodes: 3, LogRetain: eager, Config: caches}, func(t *testing.T, c *nodetest.Cluster) {
		const count = 120
		n, due, waiting := c.Nodes[0], time.Now().Add(time.Minute), map[string]api.TaskSpec{}
		for i := range count {
			spec := api.TaskSpec{Action: "read", Target: "text", IdempotencyKey: fmt.Sprint(i), Input: fmt.Appendf(nil, `"%01000d"`, i)}
			if i%2 == 0 {
				spec.NotBefore = &due
			}
			waiting[n.MustSubmit(spec)] = spec
		}
		c.RestartAll()
		for id, spec := range waiting {
			if again := n.MustSubmit(spec); again != id {
				t.Fatalf("the key of %s created %s", id, again)
			}
		}
		c.Eventually("a checkpoint of the replayed tasks", func() error {
			if live := n.Router().LiveBytes(); live > count*300 {
				return fmt.Errorf("%d waiting tasks use %d bytes", count, live)
			}
			return nil
		})
		c.Nodes[2].Kill()
		c.Advance(time.Minute)
		n.MustRegister("reader", "read:text")
		for range count {
			l := n.MustLease("reader")
			if !bytes.Equal(l.Input, waiting[l.TaskID].Input) {
				t.Fatalf("task %s has the input %s", l.TaskID, l.Input)
			}
			delete(waiting, l.TaskID)
			n.MustComplete("reader", l, `1`)
		}
		c.VerifyLedgers()
	})
}

// Submitters that outrun the checkpoints wait for them.
func TestFloodOfWaitingTasksGoesToDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n, spec := c.Nodes[0], api.TaskSpec{Action: "read", Target: "text", Input: fmt.Appendf(nil, `"%01900d"`, 0)}
		for range 40 {
			n.MustSubmitMany(500, spec)
			if live := n.Router().LiveBytes(); live > 32<<20 {
				t.Fatalf("waiting tasks use %d bytes", live)
			}
		}
	})
}

// Neither the caches nor the unwritten changes of many shards may use up the default budget.
func TestManyShardsShareSmallHost(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 32, HostMemory: 128 << 20}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		for range 40 {
			n.MustSubmitMany(1000, job)
			c.Advance(10 * time.Millisecond)
			if n.Router().MemoryFull() {
				t.Fatalf("the budget is used up, although the index takes %d bytes", n.BacklogBytes())
			}
		}
		c.Advance(5 * time.Second)
		if cached := n.Router().LiveBytes() - n.BacklogBytes(); cached > 8<<20 {
			t.Errorf("the caches take %d bytes", cached)
		}
	})
}
