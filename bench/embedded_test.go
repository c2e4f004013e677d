//go:build e2e

package bench

import (
	"testing"
	"time"
)

func TestEmbeddedLimits(t *testing.T) {
	if _, err := (EmbeddedConfig{Duration: maxDuration, WarmUp: maxDuration, Window: maxWindow}).withDefaults(); err != nil {
		t.Errorf("at the limits: %v", err)
	}
	for _, cfg := range []EmbeddedConfig{{Duration: maxDuration + 1}, {WarmUp: maxDuration + 1}, {Window: maxWindow + 1}, {Duration: -1}} {
		if _, err := Embedded(t.Context(), cfg); err == nil {
			t.Errorf("%+v was accepted", cfg)
		}
	}
}

// TestEmbeddedOnProcesses benchmarks an in-process leader with two followers. It checks that tasks
// complete and that CPU usage is reported.
func TestEmbeddedOnProcesses(t *testing.T) {
	t.Parallel()
	r, err := Embedded(t.Context(), EmbeddedConfig{Binary: executable(t), Duration: 300 * time.Millisecond, WarmUp: 100 * time.Millisecond, Window: 512})
	if err != nil {
		t.Fatal(err)
	}
	if r.Completed == 0 || r.PerSecond <= 0 || r.MicrosPerLifecycle <= 0 || r.Latency.P99Millis <= 0 {
		t.Errorf("%+v", r)
	}
}
