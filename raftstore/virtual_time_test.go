package raftstore

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// inVirtualTime runs a cluster test whose result depends on timers, such as one that needs the leader to stay. Time advances
// only while every goroutine waits, so a busy machine causes no election and no timeout.
//
// Pebble keeps channels in global pools, and a channel must not cross a bubble's boundary. The test therefore cannot be
// parallel.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Setenv("RAFTSTORE_VIRTUAL_TIME", "1") // panics in a parallel test
	emptyPools()
	defer emptyPools()
	synctest.Test(t, test)
}

// runInVirtualTime is like t.Run, which cannot be called inside a bubble.
func runInVirtualTime(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { inVirtualTime(t, test) })
}

// emptyPools clears every sync.Pool, which takes two collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

// setLatency delays the messages to every node. Without latency, virtual time stands still while commands are proposed.
func (w *network) setLatency(latency time.Duration) {
	for id := range w.far {
		w.far[id].Store(int64(latency))
	}
}

// crashAll simulates a power failure of the whole cluster. If the nodes crashed in turn, the survivors could elect a leader
// in between.
func (w *network) crashAll() {
	w.tb.Helper()
	for id := range w.nodes {
		w.setCut(id, true)
	}
	for _, n := range w.nodes {
		n.crash(w.tb) // heals only the links of a node that has stopped
	}
	w.close() // drops the messages in transit, which must not reach a restarted node
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.closed = false
	w.mu.pipes = map[[2]uint64]chan packet{}
}
