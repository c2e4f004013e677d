//go:build integration

package clustertest_test

import (
	"context"
	"flag"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var (
	benchBudget = flag.Int64("budget-mib", 1024, "disk budget in BenchmarkTenBudgets, in MiB")
	benchInput  = flag.Int("input-bytes", inputBytes, "size of each task's input in BenchmarkTenBudgets")
)

// BenchmarkTenBudgets completes tasks on one real edge node as fast as it can, until their inputs are ten times its
// disk budget. TMPDIR selects the disk.
func BenchmarkTenBudgets(b *testing.B) {
	cfg := node.Edge()
	cfg.DataDir, cfg.BootstrapExpect, cfg.DiskPolicy, cfg.DiskBudgetBytes = b.TempDir(), 1, node.DiskPrune, *benchBudget<<20
	cfg.APIAddr, cfg.PeerAddr, cfg.GossipAddr, cfg.Logger = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", slog.New(slog.DiscardHandler)
	n, err := node.Open(cfg)
	if err != nil {
		b.Fatal(err)
	}
	defer n.Close()
	ctx, cancel := context.WithCancel(b.Context())
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel()
	if err := n.AwaitReady(ctx); err != nil {
		b.Fatal(err)
	}
	var peak atomic.Int64
	helpers.Go(func() { watchSize(ctx, cfg.DataDir, &peak) })
	specs := make([]api.TaskSpec, min(16*inputBytes / *benchInput, 256))
	window := make(chan struct{}, 4*len(specs))
	helpers.Go(func() {
		_ = n.WorkWith(ctx, client.WorkConfig{Manifest: nodetest.Manifest("builder", 0, "build:go"), Concurrency: 64, // ends with ctx
			Handler: func(context.Context, *client.Task) (any, error) { <-window; return true, nil }})
	})
	tasks, rejected := int64(0), 0
	for tasks*int64(*benchInput) < 10*cfg.DiskBudgetBytes {
		for i := range specs {
			window <- struct{}{}
			specs[i] = api.TaskSpec{Action: "build", Target: "go", Input: randomInput(*benchInput)}
		}
		verdicts, err := n.Submit(ctx, specs, "bench")
		if err != nil {
			b.Fatal(err)
		}
		for _, v := range verdicts {
			if tasks++; v.Error != nil {
				tasks, rejected = tasks-1, rejected+1
				<-window
			}
		}
	}
	if v, err := n.VerifyLedger(ctx); err != nil || !v.OK {
		b.Fatalf("%+v, %v", v, err)
	}
	b.ReportMetric(float64(tasks), "tasks")
	b.ReportMetric(float64(rejected), "rejected")
	b.ReportMetric(float64(peak.Load()>>20), "peak-MiB")
}

// watchSize records the greatest size of a directory.
func watchSize(ctx context.Context, dir string, peak *atomic.Int64) {
	for t := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-t {
		var sum int64
		_ = files.FS{}.Walk(dir, func(_ string, size int64) { sum += size }) // a later walk sees what this one misses
		peak.Store(max(peak.Load(), sum))
	}
}
