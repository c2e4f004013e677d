package bench

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/chaos/proc"
)

// FleetCounts holds the costs of one lifecycle, summed over the nodes. They vary much less between runs than rates do.
type FleetCounts struct {
	Allocations  float64 `json:"allocations_per_lifecycle"`
	AllocatedKiB float64 `json:"allocated_kib_per_lifecycle"`
	WriteCalls   float64 `json:"write_calls_per_lifecycle"`
	Fsyncs       float64 `json:"fsyncs_per_lifecycle"` // of the Raft logs; 0 for a release that does not count them
}

// nodeCounts holds the totals of all nodes since they started.
type nodeCounts struct {
	allocations, bytes, writes, fsyncs, settled float64
}

func countNodes(ctx context.Context, nodes []*proc.Node) (c nodeCounts, err error) {
	for _, n := range nodes {
		all, err := scrapeAll(ctx, n)
		if err != nil {
			return c, err
		}
		total := func(name string) (sum float64) {
			for _, m := range all[name].GetMetric() {
				sum += m.GetCounter().GetValue()
			}
			return sum
		}
		writes, err := n.Process().WriteCalls()
		if err != nil {
			return c, fmt.Errorf("bench: %w", err)
		}
		c.allocations += total("go_memstats_mallocs_total")
		c.bytes += total("go_memstats_alloc_bytes_total")
		c.settled += total("quorate_l5_tasks_settled_total")
		c.fsyncs += total("quorate_l5_log_fsyncs_total")
		c.writes += float64(writes)
	}
	return c, nil
}

func (c nodeCounts) perLifecycle(before nodeCounts) FleetCounts {
	tasks := max(c.settled-before.settled, 1)
	return FleetCounts{
		Allocations:  (c.allocations - before.allocations) / tasks,
		AllocatedKiB: (c.bytes - before.bytes) / 1024 / tasks,
		WriteCalls:   (c.writes - before.writes) / tasks,
		Fsyncs:       (c.fsyncs - before.fsyncs) / tasks,
	}
}
