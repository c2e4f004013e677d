//go:build e2e

package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
)

var (
	buildDir  string // removed by TestMain
	buildOnce = sync.OnceValues(func() (string, error) { return proc.Build(context.Background(), buildDir) })
)

// executable builds quorate from this source tree once and returns its path.
func executable(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("runs a benchmark for several seconds")
	}
	path, err := buildOnce()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestMain(m *testing.M) {
	var err error
	if buildDir, err = os.MkdirTemp("", "bench"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	_ = os.RemoveAll(buildDir)
	os.Exit(code)
}

// TestLifecycleOnProcesses briefly benchmarks three real nodes, at full speed and then at a fixed rate
// with a kill. It checks that nothing is lost and that metrics are reported. Their values depend on
// the machine and are not checked.
func TestLifecycleOnProcesses(t *testing.T) {
	t.Parallel()
	binary := executable(t)
	for _, cfg := range []LifecycleConfig{
		{Duration: 300 * time.Millisecond, WarmUp: 100 * time.Millisecond},
		{Duration: 2 * time.Second, WarmUp: 200 * time.Millisecond, Rate: 500, Kill: true},
	} {
		var out bytes.Buffer
		cfg.Binary, cfg.JSON, cfg.Out = binary, true, &out
		rep, err := Lifecycle(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		var printed LifecycleReport
		if err := json.Unmarshal(out.Bytes(), &printed); err != nil {
			t.Fatalf("%v in %s", err, out.Bytes())
		}
		if rep.Lost != 0 || rep.Completed == 0 || printed.Completed != rep.Completed || rep.Latency.P50Millis <= 0 || rep.NodesCoreMicros <= 0 {
			t.Errorf("report %+v", rep)
		}
		if cfg.Kill && (rep.Kill == nil || len(rep.Kill.FirstMillis) == 0 || rep.Kill.WorstMillis < 0) {
			t.Errorf("kill report %+v", rep.Kill)
		}
	}
}

// TestIdleOnProcesses checks that idle metrics are reported.
func TestIdleOnProcesses(t *testing.T) {
	t.Parallel()
	binary := executable(t)
	r, err := Idle(t.Context(), IdleConfig{Binary: binary, Shards: 2, Settle: time.Millisecond, Duration: 200 * time.Millisecond})
	if err != nil || len(r.Nodes) != 3 || r.Nodes[2].RSSMiB < 5 {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := Idle(t.Context(), IdleConfig{Binary: binary, Duration: maxDuration + 1}); err == nil {
		t.Error("a duration of more than an hour was accepted")
	}
}

// TestEdgePresetIsSmall checks that idle nodes with the edge preset use less than 32 MiB, excluding
// the executable.
func TestEdgePresetIsSmall(t *testing.T) {
	t.Parallel()
	r, err := Idle(t.Context(), IdleConfig{Binary: executable(t), Preset: "edge", Settle: time.Second, Duration: time.Second})
	if err != nil || len(r.Nodes) != 3 || r.TaskShards != 1 {
		t.Fatalf("%+v, %v", r, err)
	}
	for _, n := range r.Nodes {
		if n.OwnMiB > 32 || n.OwnMiB < 5 {
			t.Errorf("%s has %.1f MiB resident, %.1f excluding the executable; want 5 to 32", n.NodeID, n.RSSMiB, n.OwnMiB)
		}
	}
}

// TestIdleAgents checks that all agents connect before measurement starts.
func TestIdleAgents(t *testing.T) {
	t.Parallel()
	binary := executable(t)
	var out bytes.Buffer
	r, err := Idle(t.Context(), IdleConfig{Binary: binary, Shards: 1, Agents: 30, Settle: time.Millisecond, Duration: 200 * time.Millisecond, Out: &out})
	if err != nil || r.Agents != 30 || r.GeneratorPercent <= 0 || !strings.Contains(out.String(), "30 agents connected") {
		t.Errorf("%+v, %v: %s", r, err, out.Bytes())
	}
	if _, err := Idle(t.Context(), IdleConfig{Binary: binary, Agents: maxAgents + 1}); err == nil {
		t.Error("an agent count over the limit was accepted")
	}
}

// TestSubmits checks that no submission is rejected and that metrics are reported, for both
// transports and for batches.
func TestSubmits(t *testing.T) {
	t.Parallel()
	binary := executable(t)
	for _, cfg := range []SubmitsConfig{{Connections: 4}, {Connections: 3, Via: ViaStream, Batch: 8, PayloadBytes: 4096}, {Connections: 2, Batch: 3}} {
		cfg.Binary, cfg.Duration, cfg.WarmUp = binary, 500*time.Millisecond, 100*time.Millisecond
		var out bytes.Buffer
		cfg.JSON, cfg.Out = true, &out
		r, err := Submits(t.Context(), cfg)
		var printed SubmitsReport
		if err != nil || json.Unmarshal(out.Bytes(), &printed) != nil || printed != r {
			t.Fatalf("%v: %+v, printed %s", err, r, out.Bytes())
		}
		if r.Acknowledged == 0 || r.Refused != 0 || r.Latency.P50Millis <= 0 || r.NodesCoreMicros <= 0 {
			t.Errorf("%+v", r)
		}
	}
	if _, err := Submits(t.Context(), SubmitsConfig{Connections: maxAgents + 1, Batch: maxBatch + 1, PayloadBytes: maxPayload + 1, Via: "mail", Duration: -1}); err == nil ||
		strings.Count(err.Error(), "want") != 5 {
		t.Errorf("the error does not list all five invalid settings: %v", err)
	}
}

// TestActions checks that every approved action is confirmed.
func TestActions(t *testing.T) {
	t.Parallel()
	bin := executable(t)
	rep, err := Actions(t.Context(), ActionsConfig{Binary: bin, Duration: time.Second, WarmUp: 200 * time.Millisecond, Rate: 400, Agents: 3})
	if err != nil || rep.Confirmed == 0 || rep.Refused != 0 || rep.Latency.P50Millis <= 0 {
		t.Errorf("%v: %+v", err, rep)
	}
}

// TestCalls checks that every call succeeds and is recorded, and that metrics are reported.
func TestCalls(t *testing.T) {
	t.Parallel()
	r, err := Calls(t.Context(), CallsConfig{Binary: executable(t), Duration: 100 * time.Millisecond, Connections: 4, Streams: 8})
	if err != nil || r.PerSecond <= 0 || r.ThroughMillis <= 0 || r.Recorded < 100 {
		t.Errorf("%+v, %v", r, err)
	}
}
