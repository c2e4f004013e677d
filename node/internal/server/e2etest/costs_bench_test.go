//go:build e2e

package e2etest_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/spec"
)

// BenchmarkMillionCalls records a million calls of 500,000 tasks on disk, and reads them back by task.
func BenchmarkMillionCalls(b *testing.B) {
	const batches, perBatch, tasks = 1000, 1000, 500_000
	for b.Loop() {
		s := &bigState{tb: b, dir: b.TempDir()}
		s.open()
		n := s.n
		b.Cleanup(func() { n.Close() })
		r := realtime.CoreOf(n).Router
		if err := r.RequireFormat(b.Context(), ledger.Format3, "costs by model"); err != nil {
			b.Fatal(err)
		}
		began := time.Now()
		for batch := range batches {
			c := &ledger.CallsMade{Node: r.ID.RaftID, Number: uint64(batch + 1), Calls: make([]ledger.Call, perBatch)}
			for i := range c.Calls {
				k := (batch*perBatch + i) % tasks
				c.Calls[i] = ledger.Call{Credential: "models", Agent: "agent", Task: ledger.NewTaskID(uint32(1+k%4), int64(k), 1), In: 100, Nano: 1_000_001}
			}
			if a := r.Do(b.Context(), spec.ControlShard, []ledger.Command{c})[0]; a.Err != nil || a.Outcome.Code != ledger.OK {
				b.Fatalf("%+v", a)
			}
		}
		b.ReportMetric(batches*perBatch/time.Since(began).Seconds(), "calls/s")
		rows, f := 0, api.CostFilter{By: "task"}
		for began = time.Now(); rows == 0 || f.Cursor != ""; {
			page, err := n.Costs(b.Context(), f)
			if err != nil || page.Total.MoneyExact != "1000.001" || len(page.Costs) == 0 || page.Costs[0].Calls != 2 {
				b.Fatalf("%+v, %v", page.Total, err)
			}
			rows, f.Cursor = rows+len(page.Costs), page.NextCursor
		}
		if rows != tasks {
			b.Fatalf("%d rows", rows)
		}
		b.ReportMetric(time.Since(began).Seconds(), "s/all-pages")
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		b.ReportMetric(float64(m.HeapAlloc)/(1<<20), "heap-MiB")
	}
}
