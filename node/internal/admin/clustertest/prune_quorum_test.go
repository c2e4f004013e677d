//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// volume reports the free space of a file system of which other programs leave size bytes.
type volume struct {
	vfs.FS
	size func() int64
}

func (v volume) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free := v.size()
	err := files.FS{FS: v.FS}.Walk(nodetest.DataDir, func(_ string, size int64) { free -= size })
	return vfs.DiskUsage{AvailBytes: uint64(max(free, 0))}, err
}

// fillable gives the named nodes volumes that have no free space while full is set.
func fillable(full *atomic.Bool, nodes string) func(*node.Config) {
	return func(c *node.Config) {
		affected := strings.Contains(nodes, c.NodeID)
		c.FS = volume{c.FS, func() int64 {
			if affected && full.Load() {
				return 0
			}
			return 1 << 40
		}}
	}
}

func fourShards(o nodetest.Options) nodetest.Options {
	o.Shards = 4
	return o
}

// One node's shortage deletes no task and rejects no work, although that node was a leader.
func TestShortMinorityStandsAside(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.SkipUnderRace(t)
	for _, trouble := range []string{"volume", "budget", "foreign file", "memory"} {
		t.Run(trouble, func(t *testing.T) {
			var full atomic.Bool
			o := small(3, node.DiskPrune, fillable(&full, "n2"), func(c *node.Config) {
				c.DiskBudgetBytes = 4 * budget
				switch {
				case c.NodeID != "n2":
				case trouble == "budget":
					c.DiskBudgetBytes = budget / 2
				case trouble == "memory":
					c.MemoryBudgetBytes, c.TaskCacheBytes = node.MinMemoryBudget, node.MinMemoryBudget
				}
				if trouble == "memory" {
					c.DiskBudgetBytes = 0
				}
			})
			nodetest.Run(t, fourShards(o), func(t *testing.T, c *nodetest.Cluster) {
				n, short := c.Nodes[0], c.Nodes[1]
				var finished []string
				for range 20 {
					ids, _ := submit(t, n, "default", 8, inputBytes) // some may be rejected until the leadership has moved
					finish(t, n, ids)
					finished = append(finished, ids...)
					c.Advance(500 * time.Millisecond)
				}
				full.Store(trouble == "volume")
				for trouble == "memory" && short.Router().LiveBytes() < node.MinMemoryBudget*9/8 {
					submit(t, n, "default", 1000, 1900)
				}
				if trouble == "foreign file" {
					f, err := short.FS.Create(nodetest.DataDir+"/core", vfs.WriteCategoryUnspecified)
					c.ExpectCode("", err)
					c.ExpectCode("", nodetest.Err(f.Write(make([]byte, 3*budget))))
					c.ExpectCode("", f.Close())
				}
				c.Advance(15 * time.Second)
				terms := c.Terms()
				c.Advance(10 * time.Second)
				if _, code := submit(t, short, "default", 64, 64); code != "" || c.Terms() != terms {
					t.Errorf("new tasks: %q, after %d more elections", code, c.Terms()-terms)
				}
				for _, id := range finished {
					if task := n.MustTask(id); len(task.Input) != inputBytes {
						t.Fatalf("task %s has %d bytes of input", id, len(task.Input))
					}
				}
				if full.Swap(false) {
					c.Advance(10 * time.Second)
					if len(short.Router().LedHere()) == 0 {
						t.Error("the node leads no shard after its space has returned")
					}
				}
			})
		})
	}
}

// A majority that is short of space prunes. The keys of the pruned tasks hold until their retention ends.
func TestKeysOutlivePrunedTasks(t *testing.T) {
	var full atomic.Bool
	o := small(3, node.DiskPrune, fillable(&full, "n2 n3"), func(c *node.Config) { c.TaskRetention = 2 * time.Minute })
	nodetest.Run(t, fourShards(o), func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		cl := c.ClientOf(n)
		spec := api.TaskSpec{Action: "scan", Target: "page", IdempotencyKey: "page-1", Input: json.RawMessage(`{"a":1,"b":2}`)}
		n.MustRegister("worker", "scan:page")
		id := n.MustSubmit(spec)
		n.MustComplete("worker", n.MustLease("worker"), string(randomInput(inputBytes)))
		c.Advance(10 * time.Second)
		write(c, n, budget/4, inputBytes)
		full.Store(true)
		c.Advance(5 * time.Second)
		full.Store(false)
		c.RestartAll()

		if _, err := n.Task(ctx, id, 0); nodetest.Code(err) != "task_not_found" || !strings.Contains(err.Error(), "completed and was pruned") {
			t.Fatalf("reading the task: %v", err)
		}
		if task, err := n.Task(ctx, id, time.Second); err != nil || !task.Pruned || !task.Evicted || task.State != "completed" {
			t.Errorf("waiting for the task: %+v, %v", task, err)
		}
		if check := diskCheck(t, n, "early_deletion"); check.Status != "warn" {
			t.Errorf("%+v", check)
		}
		spec.Input = json.RawMessage(`{"b":3}`)
		c.ExpectCode("idempotency_key_reused", nodetest.Err(cl.Submit(ctx, spec)))
		spec.Input = json.RawMessage(`{"b":2,"a":1}`)
		if v, err := cl.Submit(ctx, spec); err != nil || v.TaskID != id || !v.Replayed || v.State != "completed" {
			t.Errorf("repeating the key: %+v, %v", v, err)
		}
		for i := range 8 { // dependents and parents on the same and on other shards
			n.MustSubmit(api.TaskSpec{Action: "scan", Target: "page", IdempotencyKey: fmt.Sprint(i), After: []string{id}})
			l := n.MustLease("worker")
			page, err := cl.SaveSteps(ctx, l.TaskID, api.StepsRequest{AgentID: "worker", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "child", Task: &spec}}})
			if err != nil || page.Steps[0].TaskID != id || page.Steps[0].ErrorCode != "result_pruned" {
				t.Fatalf("a child with the key: %+v, %v", page, err)
			}
			n.MustComplete("worker", l, "1")
		}
		c.Advance(2 * time.Minute)
		if n.MustSubmit(spec) == id {
			t.Error("the key outlives its retention")
		}
		c.VerifyLedgers()
	})
}
