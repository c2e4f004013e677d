//go:build integration

package clustertest_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// fill submits tasks of one fleet until they are permanently rejected with the given error code. It passes
// every batch to the callback each.
func fill(c *nodetest.Cluster, n *nodetest.Node, size int, code string, each func(ids []string)) {
	t := c.T()
	t.Helper()
	for rejected, batches := 0, 0; rejected < 3; batches++ {
		ids, got := submit(t, n, "greedy", min(4*inputBytes/size, 256), size)
		if each(ids); got == "" && batches < 500 {
			rejected = 0
			c.Advance(200 * time.Millisecond)
			continue
		}
		if got != code {
			t.Fatalf("after %d batches: %q, want %s", batches, got, code)
		}
		rejected++
		c.Advance(2 * time.Second)
	}
}

// A full node that gets no writes accepts tasks again within 30 s of their retention, also if it restarts in between.
// It deletes no audit record.
func TestWorkResumesAfterRetention(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	for name, size := range map[string]int{"stored payloads": inputBytes, "payloads in rows": 1900} {
		t.Run(name, func(t *testing.T) {
			o := small(1, node.DiskRefuse, func(c *node.Config) { c.TaskRetention = 2 * time.Minute })
			nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
				n := c.Nodes[0]
				fill(c, n, size, "disk_full", func(ids []string) { finish(t, n, ids) })
				if check := diskCheck(t, n, "disk_policy"); check.Status != "warn" || !strings.Contains(check.Hint, "--disk-policy prune") {
					t.Errorf("%+v", check)
				}
				if _, code := submit(t, n, "other", 1, size); code != "disk_full" {
					t.Errorf("another fleet's task, although no backlog fills the disk: %q", code)
				}
				c.RestartAll()
				c.Advance(2*time.Minute + 30*time.Second)
				if used := usedBytes(t, n); used > budget*2/3 {
					t.Errorf("%d bytes are used with no task left", used)
				}
				if _, code := submit(t, n, "greedy", 4, size); code != "" {
					t.Errorf("still %s", code)
				}
				if page, err := n.Archived(t.Context()); err != nil || len(page.Archived) > 0 {
					t.Errorf("%+v, %v", page, err)
				}
			})
		})
	}
}

// While one fleet's backlog fills a budget, workers can still drain it, and another fleet has a limited share.
func TestHeadroom(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	memory := func(c *node.Config) { c.DiskBudgetBytes, c.MemoryBudgetBytes = 0, node.MinMemoryBudget }
	smallHost := small(1, node.DiskRefuse, func(c *node.Config) { c.DiskBudgetBytes, c.MemoryBudgetBytes = 0, 0 })
	smallHost.HostMemory = 4 * node.MinMemoryBudget
	for name, x := range map[string]struct {
		options nodetest.Options
		size    int
		code    string
	}{
		"disk":   {small(3, node.DiskRefuse), inputBytes, "disk_full"},
		"prune":  {small(1, node.DiskPrune), inputBytes, "disk_full"},
		"memory": {small(1, node.DiskRefuse, memory), 64, "memory_full"},
		"host":   {smallHost, 64, "memory_full"},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, x.options, func(t *testing.T, c *nodetest.Cluster) {
				n := c.Nodes[0]
				var backlog []string
				fill(c, n, x.size, x.code, func(ids []string) { backlog = append(backlog, ids...) })
				coordinate(c, n)
				ids, code := submit(t, n, "other", 1000, 1024)
				for more := ids; code == "" && len(ids) < len(backlog)/10; ids = append(ids, more...) {
					c.Advance(2 * time.Second)
					more, code = submit(t, n, "other", 1000, 1024)
				}
				if len(ids) < 100 || code != x.code {
					t.Errorf("another fleet submitted %d tasks, then got %q", len(ids), code)
				}
				if _, code := submit(t, n, "third", 1, 1024); code != "" {
					t.Errorf("a third fleet: %s", code)
				}
				if _, code := submit(t, n, "greedy", 1, 1024); code != x.code {
					t.Errorf("the fleet with the backlog: %q", code)
				}
				if task := n.MustTask(backlog[0]); len(task.Input) != x.size {
					t.Errorf("the oldest waiting task has %d bytes of input", len(task.Input))
				}
			})
		})
	}
}

// coordinate does what a worker and an operator need in order to drain a backlog.
func coordinate(c *nodetest.Cluster, n *nodetest.Node) {
	t := c.T()
	t.Helper()
	m := nodetest.Manifest("worker", 0, "build:greedy")
	m.FleetID = "greedy"
	c.ExpectCode("", nodetest.Err(n.Register(t.Context(), m)))
	lease := n.MustLease("worker")
	for range 2 {
		if r := n.MustReserve(api.NewReservation{AgentID: "worker", FleetID: "greedy", Name: "deploy"}, 0); r.Error != nil {
			t.Errorf("reservation: %v", r.Error)
		}
	}
	mail := api.Envelope{Sender: api.Correspondent{AgentID: "worker"}, Recipient: api.Correspondent{Person: "ann"}, Message: api.MessageBody{Payload: json.RawMessage(`1`)}}
	c.ExpectCode("", nodetest.Err(n.SendMessage(t.Context(), mail)))
	n.ExpectDecision(payment("invoice-2"), api.DecisionGo)
	n.MustComplete("worker", lease, `"built"`)
	c.ExpectCode("", nodetest.Err(n.SetRetention(t.Context(), api.Retention{FleetID: "greedy", TasksMillis: 3_600_000, By: "test"})))
}
