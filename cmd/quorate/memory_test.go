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
