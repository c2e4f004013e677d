package nodetest

import (
	"runtime"
	"runtime/debug"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/chaos/testseed"
)

const (
	// drainTime outlasts the timers that closed nodes and clients leave behind.
	drainTime = 5 * time.Minute
	// realTimeout bounds a bubble in real time. It allows for the longest test on an overloaded machine.
	realTimeout = 12 * time.Minute
)

// Run starts a cluster in a new bubble and calls test with it.
func Run(t *testing.T, o Options, test func(*testing.T, *Cluster)) {
	t.Helper()
	Bubble(t, func(t *testing.T) { test(t, Start(t, o)) })
}

// Bubble calls test in virtual time, which starts at the present.
func Bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	// Package peer and Pebble keep channels in global pools, and a channel must
	// not cross a bubble's boundary. So no other test may run meanwhile.
	t.Setenv("NODETEST", "1")                  // panics in a parallel test
	cryptotest.SetGlobalRandom(t, nextSeed(t)) // election timeouts, node IDs and generated keys
	emptyPools()
	defer emptyPools()
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // trades memory for a tenth of the CPU time
	watchdog := time.AfterFunc(realTimeout, func() {
		debug.SetTraceback("all")
		panic(t.Name() + " hangs: look for a goroutine in the bubble that is not marked durable")
	})
	defer watchdog.Stop()
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		t.Cleanup(func() { time.Sleep(drainTime) })
		test(t)
	})
}

// bubbles counts the bubbles of each test. They never run in parallel.
var bubbles = map[*testing.T]uint64{}

// nextSeed returns another seed for each bubble of a test, so that its clusters differ.
func nextSeed(t *testing.T) uint64 {
	t.Cleanup(func() { delete(bubbles, t) })
	bubbles[t]++
	return testseed.Value() + bubbles[t] - 1
}

// emptyPools clears every sync.Pool, which takes two collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}
