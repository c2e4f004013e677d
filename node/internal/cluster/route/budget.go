package route

import (
	"cmp"
	"math"
)

// LiveBytes returns the approximate memory used by live tasks on this node.
func (n *Router) LiveBytes() (sum int64) {
	for _, r := range *n.Replicas.Of.Load() {
		if r.Machine != nil {
			sum += r.Machine.held.Load()
		}
	}
	return sum
}

// MemoryFull reports whether live tasks have exhausted the memory budget.
func (n *Router) MemoryFull() bool {
	b := n.Cfg.TaskMemoryBytes
	return b != 0 && n.LiveBytes() >= b
}

// MemoryShare returns the memory budget divided by this node's task shards. Without a budget, it is practically unlimited.
func (n *Router) MemoryShare() int64 {
	return cmp.Or(n.Cfg.TaskMemoryBytes, math.MaxInt64) / int64(max(len(*n.Replicas.Of.Load()), 1))
}

// BacklogBytes returns the part of LiveBytes that indexes the tasks that wait on disk.
func (n *Router) BacklogBytes() (sum int64) {
	for _, r := range *n.Replicas.Of.Load() {
		if r.Machine != nil {
			sum += r.Machine.paged.Load()
		}
	}
	return sum
}
