//go:build integration && !race

package nodetest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// costs are sums over three nodes. The allocations include those of the clients and of the simulated network.
type costs struct{ allocations, writes, fsyncs float64 }

// On real processes, these counts depend on the machine's speed, which decides the size of each batch and the background
// work per task. In virtual time and on one thread, allocations and writes vary by about 3 % with the seed, and
// fsyncs by 15 %. Lower a limit when a change saves work.
func TestCostsPerTask(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for shards, limit := range map[int]costs{
		1: {allocations: 160, writes: 4.4, fsyncs: 0.5},
		4: {allocations: 232, writes: 5.2, fsyncs: 0.6},
	} {
		t.Run(fmt.Sprint("shards=", shards), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: shards, Latency: time.Millisecond, DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
				f := startCountedFleet(c)
				f.run("warm-up", 4)
				got := f.run("counted", 16)
				t.Logf("%.1f allocations, %.2f write calls and %.3f fsyncs per task", got.allocations, got.writes, got.fsyncs)
				if got.allocations > limit.allocations || got.writes > limit.writes || got.fsyncs > limit.fsyncs {
					t.Errorf("a task costs %+v, want at most %+v", got, limit)
				}
				if got.writes == 0 || got.fsyncs == 0 {
					t.Error("the I/O was not counted")
				}
			})
		})
	}
}

// countedFleet has the shape of `quorate bench fleet`: one-slot agents, and one task of 4 KiB per request.
type countedFleet struct {
	cluster            *nodetest.Cluster
	submitters         []*client.Submitter
	unsettled          sync.WaitGroup
	fileWrites, fsyncs atomic.Int64
}

func startCountedFleet(c *nodetest.Cluster) *countedFleet {
	const agents, submitters = 30, 64 // tasks queue up, so no random search for an idle agent blurs the counts
	f := &countedFleet{cluster: c}
	for _, n := range c.Nodes {
		n.InjectErrors(f.countFileOp)
	}
	dial := func(i int) *client.Client {
		return c.Client(client.Config{URLs: []string{c.Nodes[i%len(c.Nodes)].URL}, Lines: true})
	}
	for i := range agents {
		c.StartWorker(dial(i), client.WorkConfig{
			Manifest: c.Manifest(fmt.Sprint("agent-", i), "count:it"),
			Handler:  func(context.Context, *client.Task) (any, error) { return json.RawMessage(`1`), nil },
			Settled:  func(list []api.Settlement) { f.unsettled.Add(-len(list)) },
		})
	}
	for i := range submitters {
		s := dial(i).Submitter()
		c.T().Cleanup(s.Close)
		f.submitters = append(f.submitters, s)
	}
	c.Advance(5 * time.Second)
	return f
}

func (f *countedFleet) countFileOp(op errorfs.Op) error {
	switch op.Kind {
	case errorfs.OpFileWrite, errorfs.OpFileWriteAt:
		f.fileWrites.Add(1)
	case errorfs.OpFileSync, errorfs.OpFileSyncData:
		f.fsyncs.Add(1)
	}
	return nil
}

func (f *countedFleet) totals() costs {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	sum := costs{float64(memory.Mallocs), float64(f.fileWrites.Load()), float64(f.fsyncs.Load())}
	for _, n := range f.cluster.Nodes {
		sum.writes += float64(n.Host.Writes())
	}
	return sum
}

// run completes a number of tasks from each submitter, and returns the mean costs of one task.
func (f *countedFleet) run(keyPrefix string, each int) costs {
	t := f.cluster.T()
	input := json.RawMessage(`"` + strings.Repeat("x", 4<<10) + `"`)
	f.unsettled.Add(each * len(f.submitters))
	before := f.totals()
	for i, s := range f.submitters {
		f.unsettled.Go(func() {
			for k := range each {
				spec := api.TaskSpec{Action: "count", Target: "it", Input: input, IdempotencyKey: fmt.Sprint(keyPrefix, i*each+k)}
				if verdicts, err := s.Submit(t.Context(), []api.TaskSpec{spec}); err != nil || verdicts[0].Error != nil {
					t.Errorf("submit: %+v, %v", verdicts, err)
					f.unsettled.Done()
				}
			}
		})
	}
	f.unsettled.Wait()
	after := f.totals()
	tasks := float64(each * len(f.submitters))
	return costs{(after.allocations - before.allocations) / tasks, (after.writes - before.writes) / tasks, (after.fsyncs - before.fsyncs) / tasks}
}
