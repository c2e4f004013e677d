//go:build e2e && !race

// Excluded under the race detector, which allocates.

package node_test

import (
	"runtime"
	"testing"

	"github.com/quorate/quorate/node/internal/nodetest/realtime"
)

// Allocation limits for one in-process lifecycle, including submitter and worker. The measured
// values are 8 objects and 7 KB; the margin covers smaller batches under load.
const (
	lifecycleObjects = 10
	lifecycleBytes   = 10_000
)

// One more allocation per task on the hot path fails this test.
func TestLifecycleAllocations(t *testing.T) {
	n := realtime.BenchNodes(t, 1)[0]
	lifecycles(t, n, 2000) // warm up
	const count = 20_000
	var objects, bytes float64
	for range 3 { // retry, because a stall causes small batches
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		lifecycles(t, n, count)
		runtime.ReadMemStats(&after)
		objects, bytes = float64(after.Mallocs-before.Mallocs)/count, float64(after.TotalAlloc-before.TotalAlloc)/count
		t.Logf("%.1f objects, %.0f bytes per lifecycle", objects, bytes)
		if objects <= lifecycleObjects && bytes <= lifecycleBytes {
			return
		}
	}
	t.Errorf("a lifecycle allocates %.1f objects of %.0f bytes together, want at most %d and %d", objects, bytes, lifecycleObjects, lifecycleBytes)
}
