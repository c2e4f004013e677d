package main

import "testing"

func TestMemoryIsReleasedOncePerBurst(t *testing.T) {
	var d burstDetector
	for i, x := range []struct {
		mebibytes uint64
		want      bool
	}{{10, false}, {10, false}, {100, false}, {200, false}, {200, true}, {200, false}, {230, false}, {230, false}, {270, false}, {270, true}} {
		if got := d.ended(x.mebibytes << 20); got != x.want {
			t.Errorf("reading %d of %d MiB: %v", i, x.mebibytes, got)
		}
	}
}

func TestOnlyABacklogLowersGCPercent(t *testing.T) {
	for heap, want := range map[[2]uint64]int{{0, 0}: 100, {1000, 0}: 100, {1000, 250}: 75, {1000, 2000}: minGCPercent} {
		if got := gcPercent(heap[0], heap[1]); got != want {
			t.Errorf("%d live bytes, %d of them backlog: %d, want %d", heap[0], heap[1], got, want)
		}
	}
}
