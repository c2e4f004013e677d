//go:build e2e

package bench

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

func TestAffinityLoad(t *testing.T) {
	cfg, err := AffinityConfig{}.withDefaults()
	// 100 agents finish 250 cold steps of 400 ms a second. A run has 12 s of warm-up and 12 s of measurement.
	if starts := cfg.arrivals(); err != nil || cfg.stepsPerSecond() != 237.5 || len(starts) != 285 || starts[284] >= 24*time.Second {
		t.Errorf("%g steps a second in %d conversations: %v", cfg.stepsPerSecond(), len(starts), err)
	}
	for _, bad := range []AffinityConfig{{Agents: -1}, {Agents: maxAffinityAgents + 1}, {Steps: 1}, {Steps: maxSteps + 1}, {Load: maxLoadPercent + 1},
		{Step: minStep - 1}, {ColdStart: maxStep + 1}, {Duration: -1}, {Agents: maxAffinityAgents, Step: minStep, Duration: time.Minute}} {
		if _, err := Affinity(t.Context(), bad); err == nil {
			t.Errorf("%+v was accepted", bad)
		}
	}
}

// The test checks no latency, because other tests share the machine.
func TestAffinityOnProcesses(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	r, err := Affinity(t.Context(), AffinityConfig{Binary: executable(t), Agents: 12, Steps: 5, Step: 40 * time.Millisecond, Load: 50,
		Duration: 2 * time.Second, Secure: true, Out: &out})
	if err != nil {
		t.Fatal(err)
	}
	plain, waiting := r.Modes[0], r.Modes[2]
	if plain.LatencyRatio != 1 || plain.LaneHits+plain.LaneSteals != 0 || waiting.LaneHits == 0 || waiting.WarmShare == 0 ||
		!strings.Contains(out.String(), "affinity, wait 40 ms") {
		t.Errorf("%+v\n%s", r, &out)
	}
}
